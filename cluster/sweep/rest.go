// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"margay.dev/cluster/internal/tap"
	"margay.dev/wire/wait"
)

const (
	pollInterval = 100 * time.Millisecond
	// quiet is how long the applications must show no activity before a trial ends.
	quiet = time.Second
	// horizon is how soon a delayed message must be due for a trial to wait for it. It is also how long a
	// reader has to commit, which is twice the interval of Kafka's clients.
	horizon = 10 * time.Second
	// restlessLimit ends the wait for applications that are never quiet, if they have no backlog.
	restlessLimit = 15 * time.Second
	// recoveryLimit is how long a running application may be idle before a new lag fails the trial. It is
	// longer than the horizon, because a correct application may back off after an error.
	recoveryLimit = 30 * time.Second
)

// pulse is the state of a trial's applications at one moment.
type pulse struct {
	holding  bool // the fault is in progress, or the time for recovery has not passed
	starting bool // a process is starting, or awaits a rebalance
	activity time.Time
	// readers holds the readers whose lag counts. finished holds those whose applications have exited with success.
	readers  []tap.Reader
	finished map[tap.Reader]bool
}

func (in *injector) pulse() (p pulse) {
	in.mu.Lock()
	defer in.mu.Unlock()
	p.holding = in.holding || time.Now().Before(in.recovery)
	p.starting = in.busy > 0 || slices.ContainsFunc(in.observers, (*observer).starting)
	p.activity = in.activity
	readers := maps.Clone(in.seen.readers)
	if in.known != nil {
		maps.Copy(readers, in.known.readers)
	}
	p.finished = map[tap.Reader]bool{}
	// A restarted application may exit before it reads again.
	allFinished := in.busy == 0 && !slices.ContainsFunc(in.observers, func(o *observer) bool { return !o.finished })
	for r, commits := range readers {
		finished := slices.ContainsFunc(in.observers, func(o *observer) bool { return o.readers[r] && o.finished })
		running := slices.ContainsFunc(in.observers, func(o *observer) bool { return o.readers[r] && !o.finished })
		if allFinished || (finished && !running) {
			p.finished[r] = true
		}
		// An application may be meant to exit with a backlog. The first trial shows whether it is.
		excused := p.finished[r] && (in.known == nil || in.known.abandoned[r])
		if commits && !excused {
			p.readers = append(p.readers, r)
		}
	}
	return p
}

// awaitRest waits until the applications have done all their work. It returns a [failure] if a group's messages
// remain. It leaves any other new lag in t.lagging, because a reader may still commit when it stops.
func (t *trial) awaitRest(ctx context.Context) error {
	if len(t.apps) == 0 {
		return nil
	}
	g, err := t.openGauge(ctx)
	if err != nil {
		return err
	}
	defer g.close()
	startLimit := connectLimit
	if t.known != nil {
		startLimit = t.known.startLimit()
	}
	least, progress := int64(math.MaxInt64), time.Now()
	for ; ; wait.Sleep(ctx, pollInterval) {
		// Activity during the measurement must count, so the pulse is taken again after it.
		b, err := g.measure(ctx, t.injector.pulse().readers)
		if err != nil {
			return err
		}
		p := t.injector.pulse()
		if left := b.total(); left < least || p.holding {
			least, progress = left, time.Now()
		}
		idle, stalled := time.Since(p.activity), time.Since(progress)
		group, hasMessages := b.busyGroup(p)
		lagging := t.injector.newLags(b)
		lagLimit := patience + startLimit - connectLimit // a slow start is no stall
		switch {
		case p.holding:
		case hasMessages && stalled > lagLimit:
			reason := fmt.Sprintf("%s still had %d messages after %v", describeReader(group), b.lags[group], lagLimit.Round(time.Minute))
			return &failure{reason: reason, timedOut: true}
		case hasMessages:
		case p.starting && stalled < startLimit:
		case p.starting && len(lagging) > 0 && stalled < lagLimit:
			// A rebalance may wait for the session of a member that died before it had an id.
		case (idle < quiet || b.dueSoon > 0) && stalled < restlessLimit:
		case len(b.lags) > 0 && idle < t.idleLimit(p, lagging) && stalled < lagLimit:
		default:
			t.lagging = lagging
			return t.noteRest(ctx, g, p, b)
		}
	}
}

// idleLimit returns how long the applications may be idle while a reader is behind.
func (t *trial) idleLimit(p pulse, lagging []tap.Reader) time.Duration {
	if slices.ContainsFunc(lagging, func(r tap.Reader) bool { return !p.finished[r] }) {
		return recoveryLimit + t.known.leaseTTL
	}
	return horizon
}

// newLags returns the readers that are behind, and were not at the end of the first trial. It omits a reader
// whose name belongs to only one of the two trials, as a random name does.
func (in *injector) newLags(b backlog) (lagging []tap.Reader) {
	if in.known == nil {
		return nil
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	for r, lag := range b.lags {
		exists := lag > 0 || in.seen.readers[r]
		if exists && in.known.readers[r] && !in.known.abandoned[r] {
			lagging = append(lagging, r)
		}
	}
	return lagging
}

// noteRest records what remained at the end of a trial.
func (t *trial) noteRest(ctx context.Context, g gauge, p pulse, b backlog) error {
	abandoned, err := g.measure(ctx, slices.Collect(maps.Keys(p.finished)))
	if err != nil {
		return err
	}
	in := t.injector
	in.mu.Lock()
	defer in.mu.Unlock()
	in.seen.parked = b.parked
	for r := range b.lags {
		in.seen.readers[r] = false
	}
	for r := range abandoned.lags {
		in.seen.abandoned[r] = true
	}
	return nil
}

// judgeLag notes the final lags once the applications have stopped. It returns a failure if one of t.lagging remains.
func (t *trial) judgeLag(ctx context.Context) (*failure, error) {
	readers := slices.Concat(slices.Collect(maps.Keys(t.injector.seen.readers)), t.lagging)
	if len(t.apps) == 0 || len(readers) == 0 {
		return nil, nil
	}
	g, err := t.openGauge(ctx)
	if err != nil {
		return nil, err
	}
	defer g.close()
	b, err := g.measure(ctx, readers)
	if err != nil {
		return nil, err
	}
	for r := range t.injector.seen.readers {
		t.timeline.add(sweepActor, "at the end, %s", b.describe([]tap.Reader{r}))
	}
	remaining := slices.DeleteFunc(t.lagging, func(r tap.Reader) bool {
		_, behind := b.lags[r]
		return !behind
	})
	if len(remaining) == 0 {
		return nil, nil
	}
	return &failure{reason: b.describe(remaining) + " at the end, unlike in the first trial", timedOut: true}, nil
}
