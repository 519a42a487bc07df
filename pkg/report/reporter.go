package report

import (
	"io"
	"os"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

// Options are the options of a Reporter. They all have defaults.
type Options struct {
	Mode   Mode
	Now    func() time.Time
	Getenv func(string) string
	// Size returns the size of the terminal.
	Size func() (columns, rows int)
	// Tick is the interval for redrawing the live tree. Default: 100 ms.
	Tick time.Duration
}

// Reporter shows the progress of a list of steps. It implements step.Observer, and is safe for concurrent use.
type Reporter struct {
	warned sync.Map // the texts of the warnings so far

	mu     sync.Mutex
	asking sync.Mutex // held during a prompt, instead of mu, so that the steps can continue
	out    io.Writer
	view   view
	hosts  map[string]string // the last text of each host in the current step
	now    func() time.Time
	close  sync.Once
	done   error
}

// view is an output format. Its methods are never called concurrently.
type view interface {
	show(event event)
	// suspend removes everything that would interfere with a prompt. resume shows it again.
	suspend()
	resume()
	close() error
}

// New creates a Reporter that writes to out.
func New(out io.Writer, options Options) *Reporter {
	if options.Now == nil {
		options.Now = time.Now
	}
	if options.Getenv == nil {
		options.Getenv = os.Getenv
	}
	if options.Size == nil {
		options.Size = func() (int, int) { return terminalSize(out) }
	}
	if options.Tick == 0 {
		options.Tick = 100 * time.Millisecond
	}
	mode := options.Mode
	if mode == ModeAuto || mode == "" {
		mode = ModePlain
		if IsTerminal(out) && options.Getenv("TERM") != "dumb" {
			mode = ModeTTY
		}
	}
	r := &Reporter{out: out, now: options.Now, hosts: map[string]string{}}
	out = Unfiltered(out) // send filters the texts
	switch mode {
	case ModeJSON:
		r.view = newJSONView(out)
	case ModeTTY:
		r.view = newTreeView(out, options, &r.mu)
	case ModeAuto, ModePlain:
		r.view = newPlainView(out, options)
	}
	return r
}

func (r *Reporter) send(e event) {
	for _, text := range []*string{&e.Title, &e.Host, &e.Text, &e.Error} {
		*text = Message(r.out, *text)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch e.Kind {
	case stepStarted:
		clear(r.hosts)
	case hostUpdate, hostDone, hostProgress:
		if last, known := r.hosts[e.Host]; known && e.Kind == hostUpdate && last == e.Text {
			return // polling a condition can report the same text several times a second
		}
		r.hosts[e.Host] = e.Text
	}
	e.Time = r.now()
	r.view.show(e)
}

// StepStarted is called by step.Run.
func (r *Reporter) StepStarted(index, total int, s step.Step) {
	r.send(event{Kind: stepStarted, Step: index + 1, Of: total, ID: s.ID, Title: s.Title})
}

// StepSkipped is called by step.Run.
func (r *Reporter) StepSkipped(index, total int, s step.Step, reason string) {
	r.send(event{Kind: stepSkipped, Step: index + 1, Of: total, ID: s.ID, Title: s.Title, Text: reason})
}

// StepDone is called by step.Run.
func (r *Reporter) StepDone(index, total int, s step.Step, elapsed time.Duration) {
	r.send(event{Kind: stepDone, Step: index + 1, Of: total, ID: s.ID, Title: s.Title, Seconds: elapsed.Seconds()})
}

// StepFailed is called by step.Run.
func (r *Reporter) StepFailed(index, total int, s step.Step, elapsed time.Duration, err error) {
	r.send(event{
		Kind: stepFailed, Step: index + 1, Of: total, ID: s.ID, Title: s.Title, Seconds: elapsed.Seconds(),
		Error: err.Error(),
	})
}

// StepUndone is called by step.Run.
func (r *Reporter) StepUndone(s step.Step, err error) {
	e := event{Kind: stepUndone, ID: s.ID, Title: s.Title}
	if err != nil {
		e.Error = err.Error()
	}
	r.send(e)
}

// Warn shows a warning, unless it has already shown the same one. Commands look at the hosts several times.
func (r *Reporter) Warn(text string) {
	if _, shown := r.warned.LoadOrStore(text, true); !shown {
		r.send(event{Kind: warning, Text: text})
	}
}

// Info shows a message.
func (r *Reporter) Info(text string) { r.send(event{Kind: info, Text: text}) }

// Prompt calls ask, which can write a question to the terminal and read the answer, and returns its error. Events that
// happen during that time appear after it. Only one prompt is active at a time.
func (r *Reporter) Prompt(ask func() error) error {
	r.asking.Lock()
	defer r.asking.Unlock()
	r.mu.Lock()
	r.view.suspend()
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		r.view.resume()
		r.mu.Unlock()
	}()
	return ask()
}

// Close ends the output. You can safely call it more than once.
func (r *Reporter) Close() error {
	r.close.Do(func() { r.done = r.view.close() })
	return r.done
}

// Host returns the line for a host below the current step. It also works for other things that a step processes in
// parallel.
func (r *Reporter) Host(name string) *HostLine { return &HostLine{reporter: r, name: name} }

// HostLine shows the progress on one host.
type HostLine struct {
	reporter *Reporter
	name     string
}

// Update shows what's currently happening.
func (h *HostLine) Update(text string) {
	h.reporter.send(event{Kind: hostUpdate, Host: h.name, Text: text})
}

// Progress shows how many bytes have been copied.
func (h *HostLine) Progress(done, total int64) {
	h.reporter.send(event{Kind: hostProgress, Host: h.name, Done: done, Total: total})
}

// Done shows the result.
func (h *HostLine) Done(text string) {
	h.reporter.send(event{Kind: hostDone, Host: h.name, Text: text})
}
