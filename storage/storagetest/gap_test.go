// SPDX-License-Identifier: Apache-2.0

package storagetest_test

import (
	"errors"
	"math/rand/v2"
	"testing"

	"margay.dev/storage"
	"margay.dev/wire/batch"
)

func TestCopiedGapSurvivesAPowerCutAtEveryStep(t *testing.T) {
	r := newJournalRig(t, 1, 0)
	s := r.shards[0]
	r.publish(s, 2) // only the journal has them
	before := s.log.State()
	s.w.Sequence += 1000
	s.w.Offset += 5000
	s.w.Generation++
	next := s.w.Checkpoint(1, 10)[0]
	want := storage.GapError{FromSequence: before.Length, ToSequence: next.Sequence(), FromOffset: before.NextOffset, ToOffset: next.BaseOffset()}

	rng, lengths := rand.New(rand.NewPCG(1, 2)), map[uint64]bool{}
	check := func() {
		d, err := openData(r.mem.Crash(rng))
		r.must(err)
		l, _, err := storage.Open(s.options(d), nil)
		r.must(err)
		length := l.State().Length
		lengths[length] = true
		if length <= next.Sequence() { // the leader sends it again
			r.must(l.AppendAfterGap(next))
		}
		_, err = l.Read(before.Length-1, before.Length, 1)
		r.must(err)
		_, err = l.Read(before.Length, next.Sequence()+1, 1)
		if gap, ok := errors.AsType[*storage.GapError](err); !ok || *gap != want {
			t.Fatalf("reading the gap returned %v, want %+v", err, want)
		}
		if _, unshared := storage.UnsharedGap(l.Gaps(), 0); unshared || l.PastGap(before.Length) != next.Sequence() {
			t.Fatalf("the gaps are %+v", l.Gaps())
		}
	}
	r.fs.Add(beforeEachChange(check))
	r.must(s.log.AppendAfterGap(next))
	check()
	if !lengths[before.Length] || !lengths[next.Sequence()] || !lengths[next.Sequence()+1] || len(lengths) != 3 {
		t.Errorf("the log was found with the lengths %v", lengths)
	}
}

func TestGapCannotGoBack(t *testing.T) {
	r := newJournalRig(t, 1, 0)
	s := r.shards[0]
	r.publish(s, 2)
	s.w.Back(s.written[1])
	earlier := s.w.Checkpoint(1, 10)[0]
	s.w.Sequence += 1000
	for _, b := range []batch.Batch{earlier, s.w.Checkpoint(1, 10)[0]} { // the second repeats offsets
		if err := s.log.AppendAfterGap(b); !errors.Is(err, storage.ErrOrder) || len(s.log.Gaps()) > 0 {
			t.Errorf("appending batch %d returned %v, and left the gaps %v", b.Sequence(), err, s.log.Gaps())
		}
	}
}
