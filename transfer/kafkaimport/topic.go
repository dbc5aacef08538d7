// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/transfer/kafkaimport/rules"
	"margay.dev/wire/wait"
)

// topic is a run's state for one name. It is replaced if a listing shows that its pair is outdated.
type topic struct {
	pair
	finished bool        // the topic exists in Margay, and is not being imported
	cutOver  bool        // finished, and this run has seen its import finish
	stopped  atomic.Bool // it is no longer copied, and the cause has been reported

	// These belong to the goroutine that tends the topic.
	failingSince time.Time
	announced    bool      // the run has reported that the topic is finished
	shapeChecked bool      // the copy has been compared with the operator's [Shape]
	sourceEnds   []int64   // end offsets of a finished topic, when writes were last looked for
	warned       time.Time // when such writes were last reported

	mu         sync.Mutex
	partitions []*partition
	cancels    []context.CancelFunc // one for each set of partitions that was started
	halted     bool
	goals      []int64   // the source's stable ends when they were first known
	measured   time.Time // when the ends of all partitions were last read; zero before
}

// outdatedBy reports whether a later listing has found another topic or another state on either side.
func (t *topic) outdatedBy(p pair) bool {
	differ := func(a, b *remote.Topic) bool { return (a == nil) != (b == nil) || (a != nil && a.ID != b.ID) }
	return differ(t.source, p.source) || differ(t.copy, p.copy) || t.importedFrom != p.importedFrom ||
		t.compacted != p.compacted || t.copyCompacted != p.copyCompacted || t.harmlessGaps.KeepsKeys != p.harmlessGaps.KeepsKeys ||
		(t.err == nil) != (p.err == nil)
}

func (t *topic) halt() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.halted = true
	for _, cancel := range t.cancels {
		cancel()
	}
}

// active returns the partitions that are being copied.
func (t *topic) active() []*partition {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.halted {
		return nil
	}
	return t.partitions
}

// lagUnknown reports whether the source may have records that the partitions' ends do not count. It goes by the age
// of those ends, because a source that hangs causes no error for a long time.
func (t *topic) lagUnknown() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.stopped.Load() || (!t.finished && time.Since(t.measured) > quietFailures)
}

// pending reports whether the topic has yet to copy what the source had when it was first seen.
func (t *topic) pending() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.finished || t.stopped.Load() {
		return false
	}
	if t.goals == nil {
		return true
	}
	return slices.ContainsFunc(t.partitions[:len(t.goals)], func(p *partition) bool {
		return !p.started.Load() || p.copied.Load() < t.goals[p.index]
	})
}

// tendAll brings each topic in line with a listing.
func (r *Run) tendAll(ctx context.Context, pairs []pair) {
	_ = each(len(pairs), topicsAtOnce, func(i int) error { // never fails
		t := r.topicFor(pairs[i])
		err := r.tend(ctx, t, pairs[i])
		_, permanent := errors.AsType[*StopError](err)
		switch {
		case err == nil || ctx.Err() != nil:
			t.failingSince = time.Time{}
		case permanent:
			r.stop(t, err)
		default:
			if t.failingSince.IsZero() {
				t.failingSince = time.Now()
			}
			r.failed(t, t.failingSince, err)
		}
		return nil
	})
	r.forgetAllBut(pairs)
}

// forgetAllBut drops the topics that have gone from both sides. A failed listing has no pairs, and drops none.
func (r *Run) forgetAllBut(pairs []pair) {
	names := namesOf(pairs)
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, t := range r.topics {
		if _, found := slices.BinarySearch(names, name); !found && len(pairs) > 0 {
			t.halt()
			delete(r.topics, name)
			delete(r.reports, name)
		}
	}
}

// topicFor returns the state of a topic, which it replaces if that is outdated.
func (r *Run) topicFor(p pair) *topic {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.topics[p.name]
	switch {
	case old == nil:
	case p.err != nil || !old.outdatedBy(p):
		return old
	case old.cutOver && p.copy == nil: // the application may delete it
		return old
	}
	t := &topic{pair: p, finished: p.err == nil && p.copy != nil && p.origin() == rules.NotImported}
	if old != nil {
		old.halt()
		t.succeed(old)
	}
	r.topics[p.name] = t
	return t
}

// succeed takes over the ends at a cut-over, so that no later write to the source goes unnoticed.
func (t *topic) succeed(old *topic) {
	t.cutOver = t.finished && old.copy != nil && old.copy.ID == t.copy.ID && (old.importing() || old.cutOver)
	t.announced = old.cutOver
	if !t.cutOver {
		return
	}
	old.mu.Lock()
	defer old.mu.Unlock()
	for _, p := range old.partitions {
		t.sourceEnds = append(t.sourceEnds, p.copied.Load())
	}
}

func (r *Run) tend(ctx context.Context, t *topic, p pair) error {
	switch {
	case t.stopped.Load():
		return nil
	case p.err != nil:
		return p.err
	case t.finished:
		return r.watchFinished(ctx, t, p)
	case p.copy == nil:
		return r.relistAfter(r.im.create(ctx, p, r.o.Shape))
	}
	if err := p.check(); err != nil {
		return err
	}
	r.startPartitions(ctx, t, min(p.source.Partitions(), p.copy.Partitions()))
	if !t.shapeChecked {
		if err := r.im.warnOfShape(ctx, p, r.o.Shape); err != nil {
			return err
		}
		t.shapeChecked = true
	}
	if p.harmlessGaps.Starting && t.hasStarted() {
		if err := r.im.target.EndStart(ctx, p.name); err != nil {
			return err
		}
	}
	if p.source.Partitions() > p.copy.Partitions() {
		return r.relistAfter(r.im.grow(ctx, p))
	}
	return r.upkeep(ctx, t, p)
}

// hasStarted reports whether every partition has reached the source's start.
func (t *topic) hasStarted() bool {
	active := t.active()
	return len(active) > 0 && !slices.ContainsFunc(active, func(p *partition) bool { return !p.started.Load() })
}

// relistAfter lets a change take effect at once, if it has succeeded.
func (r *Run) relistAfter(err error) error {
	if err == nil {
		wait.Signal(r.relist)
	}
	return err
}

func (r *Run) startPartitions(ctx context.Context, t *topic, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.halted || len(t.partitions) >= n {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	t.cancels = append(t.cancels, cancel)
	for i := len(t.partitions); i < n; i++ {
		p := &partition{run: r, topic: t, index: i, epoch: -1}
		p.copied.Store(-1)
		t.partitions = append(t.partitions, p)
		r.following.Go(func() { p.follow(ctx) })
	}
}

// upkeep learns the offsets of both sides, and follows the source's start.
func (r *Run) upkeep(ctx context.Context, t *topic, p pair) error {
	partitions := t.active()
	before := make([]int64, len(partitions))
	for i, part := range partitions {
		before[i] = part.copied.Load()
	}
	all, err := r.im.locateAll(ctx, p)
	if err != nil || len(all) != len(partitions) {
		return err
	}
	var goals []int64
	var checked []partitionPair
	for i, s := range all {
		partitions[i].observe(s)
		goals = append(goals, s.sourceBounds.Stable)
		// A forced promotion has shortened the copy. A partition that waits for records would not notice.
		if s.copyBounds.End < before[i] {
			partitions[i].interrupt()
		}
		if before[i] >= 0 {
			checked = append(checked, s)
		}
	}
	t.mu.Lock()
	t.measured = time.Now()
	if t.goals == nil {
		t.goals = goals
	}
	t.mu.Unlock()
	return r.im.trim(ctx, p, checked)
}

// watchFinished reports writes to the source of a topic that has been cut over. Margay cannot prevent them.
func (r *Run) watchFinished(ctx context.Context, t *topic, p pair) error {
	if !t.announced {
		t.announced = true
		if t.cutOver || p.hasCutOver() {
			r.im.note(p.name, "cut over")
		} else {
			r.im.warn(p.name, "not copied: it exists in Margay, and is not being imported; its import has finished, or it has had none")
		}
	}
	if p.source == nil || time.Since(t.warned) < repeatAfter {
		return nil
	}
	ends, err := endsOf(ctx, r.im.source, p.source)
	if err != nil {
		return err
	}
	if t.sourceEnds == nil && p.hasCutOver() { // this run has not seen the cut-over
		_, err := r.im.findLate(ctx, p)
		if isLoss(err) {
			r.im.warn(p.name, "%v", err)
		} else if err != nil {
			return err
		}
	}
	for i, end := range ends[:min(len(ends), len(t.sourceEnds))] {
		if before := t.sourceEnds[i]; before >= 0 && end > before {
			r.im.warn(p.name, "a producer still writes to the source: offsets %d to %d of %s are not in Margay", before, end-1, p.partition(i))
			t.warned = time.Now()
		}
	}
	t.sourceEnds = ends
	return nil
}
