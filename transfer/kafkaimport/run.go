// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/semaphore"

	"margay.dev/kafka/importapi"
	"margay.dev/transfer/kafkaimport/records"
	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/wire/wait"
)

const (
	// listEvery is how often a run looks for new topics and partitions, and copies commits.
	listEvery = 3 * time.Second
	// repeatAfter is the least time between two reports of a failure that lasts.
	repeatAfter = time.Minute
	// oncePoll is how often a run with [RunOptions.Once] looks whether it has caught up.
	oncePoll = 20 * time.Millisecond
)

// RunOptions configure a [Run].
type RunOptions struct {
	Topics Selection
	Shape
	// Once ends the run when it has copied what the source had at its start.
	Once bool
}

// Run copies topics and commits.
type Run struct {
	im *Importer
	o  RunOptions

	attaching *semaphore.Weighted
	decoding  *semaphore.Weighted // bounds how far decoded exceeds its limit
	decoded   *remote.Budget
	relist    chan struct{}
	following sync.WaitGroup // the goroutines of the partitions and of the commits

	records, bytes atomic.Int64
	listed         atomic.Bool // the latest listing of the pairs has succeeded

	mu      sync.Mutex
	topics  map[string]*topic
	reports map[string]time.Time // when each subject's failure was last reported
}

// NewRun returns a run that has not begun.
func (im *Importer) NewRun(o RunOptions) *Run {
	return &Run{
		im: im, o: o, topics: map[string]*topic{}, reports: map[string]time.Time{}, relist: make(chan struct{}, 1),
		attaching: semaphore.NewWeighted(partitionsAtOnce), decoding: semaphore.NewWeighted(int64(min(runtime.GOMAXPROCS(0), 8))),
		decoded: remote.NewBudget(maxDecoded),
	}
}

// Copy copies until ctx ends. It fails at once if either cluster is unusable at the start. Later failures are
// reported and retried. At the end it fails if a topic has stopped.
func (r *Run) Copy(ctx context.Context) error {
	pairs, err := r.listPairs(ctx)
	if err == nil {
		err = requireInSource(r.o.Topics, pairs)
	}
	if err != nil {
		return err
	}
	running, cancel := context.WithCancel(ctx)
	defer r.following.Wait()
	defer cancel()
	commits := &commitCopier{run: r}
	if r.o.Once {
		return r.copyOnce(running, pairs, commits)
	}
	r.following.Go(func() { commits.follow(running) })
	for ctx.Err() == nil {
		r.tendAll(running, pairs)
		wait.SleepOrWake(ctx, listEvery, r.relist)
		if pairs, err = r.listPairs(ctx); err != nil && ctx.Err() == nil {
			r.reportLasting("", "", err)
		}
	}
	return r.stopped()
}

// listPairs is [Importer.listPairs], and notes for [Run.Progress] whether both sides have responded.
func (r *Run) listPairs(ctx context.Context) ([]pair, error) {
	pairs, err := r.im.listPairs(ctx, r.o.Topics)
	if ctx.Err() == nil { // the run's own end is no failure of either side
		r.listed.Store(err == nil)
	}
	return pairs, err
}

func (r *Run) copyOnce(ctx context.Context, pairs []pair, commits *commitCopier) error {
	for {
		r.tendAll(ctx, pairs)
		done := r.awaitGoals(ctx)
		if ctx.Err() != nil {
			return fmt.Errorf("the copy was interrupted: %w", ctx.Err())
		}
		err := r.im.retry(ctx, func() (err error) {
			pairs, err = r.listPairs(ctx)
			return err
		})
		if err != nil {
			return err
		}
		if done {
			r.tendAll(ctx, pairs) // trims to the source's start
			return cmp.Or(r.im.retry(ctx, func() error { return commits.copyAll(ctx) }), r.stopped())
		}
	}
}

// awaitGoals reports whether all topics reach their goals or stop before the next listing is due.
func (r *Run) awaitGoals(ctx context.Context) bool {
	for due := time.Now().Add(listEvery); time.Now().Before(due); {
		select {
		case <-r.relist:
			return false
		default:
		}
		if !slices.ContainsFunc(r.allTopics(), (*topic).pending) {
			return true
		}
		if !wait.Sleep(ctx, oncePoll) {
			break
		}
	}
	return false
}

func (r *Run) allTopics() []*topic {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Values(r.topics))
}

// stopped returns an error that names the stopped topics, or nil.
func (r *Run) stopped() error {
	var names []string
	for _, t := range r.allTopics() {
		if t.stopped.Load() {
			names = append(names, t.name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return stopf("see the cause that was reported for each", "the import of %s has stopped", strings.Join(names, ", "))
}

// decode reads a run of records within the memory budget, which release returns.
func (r *Run) decode(ctx context.Context, d *records.Decoder) (_ records.Run, release func(), _ error) {
	if err := r.decoding.Acquire(ctx, 1); err != nil {
		return records.Run{}, func() {}, err
	}
	defer r.decoding.Release(1)
	if err := r.decoded.Wait(ctx); err != nil {
		return records.Run{}, func() {}, err
	}
	run, err := d.Read(maxRun)
	return run, r.decoded.Add(run.Size), err
}

// stop ends the copying of a topic, and reports the first cause.
func (r *Run) stop(t *topic, cause error) {
	t.halt()
	if !t.stopped.Swap(true) {
		r.im.warn(t.name, "stopped: %v", cause)
	}
}

// failed deals with a failure that may pass. It has lasted since the given time.
func (r *Run) failed(t *topic, since time.Time, err error) {
	refused := Refused(err) && !remote.HasCode(err, importapi.CodeOtherEnd)
	noSpace := remote.HasCode(err, kerr.KafkaStorageError.Code) // it may pass, but only an operator helps
	switch {
	case r.o.Once && (refused || time.Since(since) >= r.im.cfg.Patience):
		r.stop(t, err)
	case refused || noSpace || time.Since(since) >= quietFailures:
		r.reportLasting(t.name, t.name, err)
	}
}

// reportLasting reports a failure, unless one of the same subject has been reported recently.
func (r *Run) reportLasting(subject, topic string, err error) {
	r.mu.Lock()
	due := time.Since(r.reports[subject]) >= repeatAfter
	if due {
		r.reports[subject] = time.Now()
	}
	r.mu.Unlock()
	if due {
		r.im.warn(topic, "%v; retrying", err)
	}
}

// Progress is the state of a run.
type Progress struct {
	Topics  int   `json:"topics"`
	Stopped int   `json:"stopped"`
	Records int64 `json:"records"` // copied by this run
	Bytes   int64 `json:"bytes"`   // likewise, as the source stores them
	Lag     int64 `json:"lag"`     // the offsets that remain, in the topics that are being copied
	// LagUnknown is set if more may remain: a topic has stopped, or its source has not reported its ends lately.
	LagUnknown bool `json:"lag_unknown,omitempty"`
}

// Progress may be called at any time.
func (r *Run) Progress() Progress {
	p := Progress{Records: r.records.Load(), Bytes: r.bytes.Load(), LagUnknown: !r.listed.Load()}
	for _, t := range r.allTopics() {
		p.LagUnknown = p.LagUnknown || t.lagUnknown()
		for _, part := range t.active() {
			p.Lag += max(part.sourceEnd.Load()-max(part.copied.Load(), part.sourceStart.Load()), 0)
		}
		switch {
		case t.stopped.Load():
			p.Stopped++
		case !t.finished:
			p.Topics++
		}
	}
	return p
}

func count(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}
