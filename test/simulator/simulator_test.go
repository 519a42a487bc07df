//go:build !race

// The race detector would make the simulator ten times slower, and scenarios share nothing.

package simulator

import (
	"flag"
	"maps"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

var (
	firstSeed = flag.Uint64("seed", 1, "seed of the first scenario, or 0 for a random one; the others count up from it")
	scenarios = flag.Uint64("scenarios", 15000, "number of scenarios")
	keepGoing = flag.Bool("keep-going", false, "list the seeds of all failures, instead of stopping at the first one")
)

func TestSimulate(t *testing.T) {
	var (
		next    atomic.Uint64
		stop    atomic.Bool
		playing sync.WaitGroup
		mu      sync.Mutex
		played  int
		failed  = map[uint64]Result{}
	)
	if *firstSeed == 0 {
		*firstSeed = 1 + rand.Uint64N(1e12)
	}
	t.Logf("the first seed is %d", *firstSeed)
	defer debug.SetGCPercent(debug.SetGCPercent(1000)) // the heap is tiny
	began := time.Now()
	for range runtime.GOMAXPROCS(0) {
		playing.Go(func() {
			for !stop.Load() {
				i := next.Add(1) - 1
				if i >= *scenarios {
					return
				}
				result := Run(*firstSeed + i)
				mu.Lock()
				played++
				if result.Broken != "" {
					failed[*firstSeed+i] = result
					stop.Store(!*keepGoing)
				}
				mu.Unlock()
			}
		})
	}
	playing.Wait()
	elapsed := time.Since(began)
	t.Logf("%d scenarios in %.1f s (%.0f a minute)", played, elapsed.Seconds(), float64(played)/elapsed.Minutes())
	seeds := slices.Sorted(maps.Keys(failed))
	for _, seed := range seeds {
		t.Errorf("scenario %d (seed %d) breaks %s -- %s", seed-*firstSeed+1, seed, failed[seed].Broken, firstLine(failed[seed].How))
	}
	if len(seeds) > 0 {
		t.Log("\n" + Story(seeds[0]))
	} else if *scenarios == 1 {
		t.Log("\n" + Story(*firstSeed))
	}
}

func TestASeedRepeatsItsScenario(t *testing.T) {
	for seed := range uint64(200) {
		if first, second := Story(seed), Story(seed); first != second {
			t.Fatalf("the first story:\n%s\nThe second one:\n%s", first, second)
		}
	}
}
