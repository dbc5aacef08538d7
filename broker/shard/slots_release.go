// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"maps"
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const (
	// maxReadStaged limits the batches that one [ReadStaged] names.
	maxReadStaged = 4096
	// releaseRetry is the pause after a read or a write of a release has failed.
	releaseRetry = 250 * time.Millisecond
)

// StagedBatch is a staged batch of a committed transaction.
type StagedBatch struct {
	Producer uint64
	Sequence uint64 // of its control batch, which is committed
	// Batch is set by the host, and then owned by the core. It stays nil if a repair has deleted it.
	Batch batch.Batch
}

// ReadStaged asks the host to read staged batches in order, as many as it sees fit, and to respond with
// [Release]. One read runs at a time.
type ReadStaged struct{ Batches []StagedBatch }

// Release completes a [ReadStaged] with its first batches. Without any, the core asks again later.
type Release struct{ Batches []StagedBatch }

func (*Release) shardEvent() {}

// releases schedules step 4 of [slots]. None of it is stored.
type releases struct {
	queue   []uint64 // producers with batches to release, the next to be served first
	reading bool
	retryAt int64 // no read starts before this time (us); 0 for no limit
	// ends holds the log's length after the last two steps. A read waits until the earlier one has
	// committed, which bounds the memory and lets reading overlap with the flush.
	ends    [2]uint64
	waiters map[uint64]any // ChangeSlot.To, by producer
}

// track adds a producer to the queue or removes it.
func (r *releases) track(producer uint64, releasing bool) {
	switch i := slices.Index(r.queue, producer); {
	case releasing && i < 0:
		r.queue = append(r.queue, producer)
	case !releasing && i >= 0:
		r.queue = slices.Delete(r.queue, i, i+1)
	}
}

// await holds back the response to a commit until its batches are released.
func (r *releases) await(producer uint64, to any, eff *Effects) {
	if earlier, ok := r.waiters[producer]; ok {
		eff.Answers = append(eff.Answers, Answer{To: earlier, Err: code.New(code.OutcomeUnknown, "the commit was requested again")})
	}
	if r.waiters == nil {
		r.waiters = map[uint64]any{}
	}
	r.waiters[producer] = to
}

// pause delays the next read after a failure at the given time (us).
func (r *releases) pause(at int64) { r.retryAt = at + releaseRetry.Microseconds() }

// resume makes the core's first step continue the releases that a replay has found.
func (r *releases) resume() {
	if len(r.queue) > 0 {
		r.retryAt = 1
	}
}

// failWaiters fails the commits that wait for their release. The coordinator repeats them.
func (t *slots) failWaiters(err *code.Error, eff *Effects) {
	for _, producer := range slices.Sorted(maps.Keys(t.releases.waiters)) {
		eff.Answers = append(eff.Answers, Answer{To: t.releases.waiters[producer], Err: err})
	}
	clear(t.releases.waiters)
}

// readNext starts a read if batches wait for their release. The commit entry need not have committed:
// the coordinator has stored the decision, and a rollback of the entry also removes what follows it.
func (t *slots) readNext(now int64, eff *Effects) {
	r := &t.releases
	if r.retryAt <= now {
		r.retryAt = 0
	}
	if len(r.queue) == 0 || r.reading || r.retryAt != 0 || r.ends[0] > t.log.mark || t.log.lost != nil {
		return
	}
	var read []StagedBatch
	for _, producer := range r.queue {
		v, _ := t.get(producer)
		for _, sequence := range v.value.Staged {
			if sequence >= t.log.mark || len(read) == maxReadStaged {
				break
			}
			read = append(read, StagedBatch{Producer: producer, Sequence: sequence})
		}
	}
	if len(read) > 0 {
		r.reading = true
		eff.Staged = &ReadStaged{read}
	}
}

// release appends the batches that the host has read. It checks no limit, because they are committed.
func (t *slots) release(now int64, ev *Release, eff *Effects) {
	r := &t.releases
	r.reading = false
	if len(ev.Batches) == 0 || t.log.lost != nil {
		r.pause(now)
		return
	}
	for i, staged := range ev.Batches {
		v, _ := t.get(staged.Producer)
		s := v.value
		switch {
		case !releasing(&s) || s.Staged[0] != staged.Sequence: // rolled back or skipped since the read began
			continue
		case staged.Batch == nil:
			t.store(now, withoutLost(s, ev.Batches[i:]), eff)
		default:
			t.records.appendRecords(now, &Publish{Batch: staged.Batch, FromKafka: true}, nil, nil, eff)
		}
		t.respondIfReleased(staged.Producer, eff)
	}
	t.requireMajority()
	r.ends = [2]uint64{r.ends[1], t.log.length}
	// The last producer may have used up the step, so the others go first in the next.
	if last := ev.Batches[len(ev.Batches)-1].Producer; slices.Contains(r.queue, last) {
		r.track(last, false)
		r.track(last, true)
	}
}

// withoutLost removes from a slot the run of deleted batches with which read begins.
func withoutLost(s batch.Slot, read []StagedBatch) batch.Slot {
	for _, staged := range read {
		if staged.Batch != nil || staged.Producer != s.Producer {
			break
		}
		s = withoutFirst(s, 0, 0)
	}
	return s
}

func withoutFirst(s batch.Slot, records, bytes int) batch.Slot {
	s.Staged = s.Staged[1:]
	s.Records -= uint64(records)
	s.Bytes -= uint64(bytes)
	if len(s.Staged) == 0 { // the totals still include lost batches
		s.Staged, s.Records, s.Bytes = nil, 0, 0
	}
	return s
}

func (t *slots) respondIfReleased(producer uint64, eff *Effects) {
	v, _ := t.get(producer)
	if to, waiting := t.releases.waiters[producer]; waiting && !releasing(&v.value) {
		delete(t.releases.waiters, producer)
		t.replies.respondAfter(v.sequence, Answer{To: to}, eff)
	}
}

// releasedBy reports whether b is a released batch, and removes it from its slot if so.
func (t *slots) releasedBy(b batch.Batch) bool {
	if len(t.releases.queue) == 0 {
		return false
	}
	v, ok := t.get(b.ProducerID())
	if !ok || !releasing(&v.value) {
		return false
	}
	t.set(b.Sequence(), withoutFirst(v.value, b.Count(), b.Size()))
	return true
}
