package etcdclient

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
)

// maxMetrics limits the size of a member's metrics in bytes. They usually have 200 KB.
const maxMetrics = 8 << 20

// ReadPerformance reads the metrics of the member on a host. For dataDir, see Connect.
func ReadPerformance(ctx context.Context, host Conn, dataDir string) (*etcd.Performance, error) {
	tlsConfig, err := clientTLS(ctx, host, dataDir)
	if err != nil {
		return nil, fmt.Errorf("reading etcd's metrics: %w", err)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, clientURL+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{DialContext: host.DialContext, TLSClientConfig: tlsConfig, DisableKeepAlives: true}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return nil, fmt.Errorf("reading etcd's metrics: %w", err)
	}
	defer response.Body.Close()
	return parsePerformance(io.LimitReader(response.Body, maxMetrics))
}

// parsePerformance reads Prometheus's text format. A histogram's buckets are in ascending order there.
func parsePerformance(metrics io.Reader) (*etcd.Performance, error) {
	type bucket struct{ limit, count float64 }
	var buckets []bucket
	p := &etcd.Performance{}
	lines := bufio.NewScanner(metrics)
	for lines.Scan() {
		name, text, _ := strings.Cut(lines.Text(), " ")
		value, _ := strconv.ParseFloat(text, 64) // comments have no value
		limit, isBucket := strings.CutPrefix(name, `etcd_disk_wal_fsync_duration_seconds_bucket{le="`)
		switch {
		case isBucket:
			seconds, _ := strconv.ParseFloat(strings.TrimSuffix(limit, `"}`), 64)
			buckets, p.Syncs = append(buckets, bucket{seconds, value}), int64(value)
		case name == "etcd_server_leader_changes_seen_total":
			p.LeaderChanges = int64(value)
		case name == "process_start_time_seconds" && value > 0 && value < math.MaxUint32:
			p.Started = time.Unix(int64(value), 0)
		}
	}
	// Like histogram_quantile, this assumes that the values in a bucket are spread evenly.
	rank, below := 0.99*float64(p.Syncs), bucket{}
	for _, b := range buckets {
		seconds := below.limit
		if b.count >= rank && b.count > below.count && !math.IsInf(b.limit, 1) {
			seconds += (b.limit - below.limit) * (rank - below.count) / (b.count - below.count)
		}
		if p.SyncTime = time.Duration(seconds * float64(time.Second)); b.count >= rank {
			break
		}
		below = b
	}
	return p, lines.Err()
}
