// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// sharedBatch is a publisher whose records join one open batch, until [sharedBatch.send].
type sharedBatch struct {
	t      *testing.T
	broker *fakebroker.Broker
	log    *fakebroker.Log
	p      *client.Publisher
	send   func()
}

// newSharedBatch stores a record with the key k and the dedup id old, at offset 0. judge gets each later publish.
func newSharedBatch(t *testing.T, judge func(fakebroker.Publish) fakebroker.Verdict, opts ...client.PublisherOption) *sharedBatch {
	t.Helper()
	b := fakebroker.New(t)
	s := &sharedBatch{t: t, broker: b, log: b.AddLog(stream, 1), p: connect(t, b).Publisher("orders", opts...)}
	if _, err := s.p.Publish(within(t), withID("old")); err != nil {
		t.Fatal(err)
	}
	s.send = sync.OnceFunc(client.HoldOpenBatches(s.p))
	t.Cleanup(s.send)
	b.Script(func(script *fakebroker.Script) { script.Publish = judge })
	return s
}

func keyed(value string) client.Record { return client.Record{Key: []byte("k"), Value: []byte(value)} }

func withID(id string) client.Record {
	rec := keyed(id)
	rec.DedupID = id
	return rec
}

func (s *sharedBatch) add(recs ...client.Record) (futures []client.Future) {
	for _, rec := range recs {
		futures = append(futures, s.p.PublishAsync(within(s.t), rec))
	}
	return futures
}

// wantResults sends the batch, and compares each future's result.
func (s *sharedBatch) wantResults(futures []client.Future, want ...string) {
	s.t.Helper()
	s.send()
	var got []string
	for _, f := range futures {
		ack, err := f.Wait(within(s.t))
		version, index, conflict := client.CurrentVersion(err)
		switch e := client.AsError(err); {
		case conflict:
			got = append(got, fmt.Sprintf("version %d of record %d", version, index))
		case e != nil:
			got = append(got, e.Code.Error())
		case ack.Duplicate:
			got = append(got, fmt.Sprint("duplicate of ", ack.Offset))
		default:
			got = append(got, fmt.Sprint("at ", ack.Offset))
		}
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("the results are %q, want %q", got, want)
	}
}

// wantBatches compares the number of records in each batch that was sent.
func (s *sharedBatch) wantBatches(want ...int) {
	s.t.Helper()
	var counts []int
	for _, p := range s.broker.Publishes()[1:] {
		counts = append(counts, p.Count)
	}
	if !slices.Equal(counts, want) {
		s.t.Errorf("the batches have %v records, want %v", counts, want)
	}
}

// conflicts makes each record lose that expects version 3. Its key has version 12.
func conflicts(p fakebroker.Publish) (v fakebroker.Verdict) {
	for _, c := range p.Conditions {
		if c.Version == 3 {
			v.Losers = append(v.Losers, wire.Loser{Record: uint8(c.Record), Fate: batch.FateConflict, Value: 12})
		}
	}
	return v
}

func stale() client.Record { return keyed("stale").With(client.IfVersion(3)) }

func TestCarefulRecordsShareABatchAndGetTheirOwnResults(t *testing.T) {
	s := newSharedBatch(t, conflicts)
	futures := s.add(keyed("a"), withID("old"), withID("b"), stale(), withID("b"), keyed("c").With(client.IfAbsent()))
	s.wantResults(futures, "at 1", "duplicate of 0", "at 2", "version 12 of record 0", "duplicate of 2", "at 3")
	s.wantBatches(6)
}

func TestBatchWithoutAWinnerIsSentOnce(t *testing.T) {
	s := newSharedBatch(t, conflicts)
	s.wantResults(s.add(stale(), withID("old"), stale()), "version 12 of record 0", "duplicate of 0", "version 12 of record 0")
	s.wantBatches(3)
}

func TestSharedBatchHasAtMost256Records(t *testing.T) {
	s := newSharedBatch(t, nil)
	var futures []client.Future
	for i := range 300 {
		futures = append(futures, s.add(keyed(value(i)))...)
	}
	for i := range 300 {
		futures = append(futures, s.add(withID(value(i)), keyed(value(i)))...)
	}
	s.send()
	waitAll(t, futures)
	s.wantBatches(300, 256, 256, 88)
}

func TestDedupIDCostsItsNeighborsNoCompression(t *testing.T) {
	s := newSharedBatch(t, nil, client.WithCompression(client.Zstd))
	futures := s.add(keyed("a"), keyed("b").With(client.IfAbsent()), withID("c"), withID("d"), keyed("e"))
	s.wantResults(futures, "at 1", "at 2", "at 3", "at 4", "at 5")
	s.wantBatches(2, 2, 1)
}

func TestRefusedRecordLeavesItsSharedBatch(t *testing.T) {
	s := newSharedBatch(t, func(p fakebroker.Publish) fakebroker.Verdict {
		if i := slices.Index(p.Values, "denied"); i >= 0 {
			return fakebroker.Verdict{Err: code.New(code.PermissionDenied, "no").With(code.DetailIndex, uint64(i))}
		}
		return conflicts(p)
	})
	denied := keyed("denied").With(client.IfAbsent())
	futures := s.add(denied, withID("old"), keyed("a"), denied, stale(), withID("b"), keyed("c"), keyed("d"))
	s.wantResults(futures, "permission_denied", "duplicate of 0", "at 1", "permission_denied", "version 12 of record 0",
		"at 2", "at 3", "at 4")
}

func TestFullTableOfIDsFailsOnlyNewIDs(t *testing.T) {
	s := newSharedBatch(t, func(p fakebroker.Publish) (v fakebroker.Verdict) {
		if slices.Contains(p.Values, "new") {
			v.Err = code.New(code.TooMany, "too many dedup ids").With(code.DetailLimit, 1)
		}
		return v
	})
	futures := s.add(keyed("a"), withID("new"), withID("old"), keyed("b").With(client.IfAbsent()))
	s.wantResults(futures, "at 1", "too_many", "duplicate of 0", "at 2")
}

func TestFlushReportsTheConflictThatNoFutureHasReturned(t *testing.T) {
	for _, waited := range []int{1, 2} {
		s := newSharedBatch(t, conflicts)
		futures := s.add(stale(), stale(), withID("a"))
		s.send()
		for _, f := range futures[:waited] {
			_, err := f.Wait(within(t))
			wantError(t, err, client.ErrConflict, client.Fatal)
		}
		if err := s.p.Flush(within(t)); errors.Is(err, client.ErrConflict) != (waited == 1) {
			t.Errorf("after %d of 2 conflicts were returned, Flush returns %v", waited, err)
		}
		if err := s.p.Flush(within(t)); err != nil {
			t.Errorf("the next Flush returns %v", err)
		}
	}
}

// An automatic commit must not pass the input of a lost publish, unless the application suspects that loss.
func TestCancelledWaitExcusesOnlyItsOwnFailure(t *testing.T) {
	for _, cancelled := range []int{1, 2} {
		s := newSharedBatch(t, conflicts)
		futures := s.add(stale(), stale())
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		for _, f := range futures[:cancelled] {
			_, err := f.Wait(ended)
			wantError(t, err, context.Canceled, client.Unknown)
		}
		s.send()
		<-futures[0].Done()
		if unknown := client.HasUnknownFailure(s.p); unknown != (cancelled == 1) {
			t.Errorf("after %d of 2 waits were cancelled, a failure is unknown: %t", cancelled, unknown)
		}
	}
}

func TestSharedBatchFollowsARecreatedLogWithoutItsVersions(t *testing.T) {
	s := newSharedBatch(t, nil)
	futures := s.add(withID("old"), keyed("a").With(client.IfVersion(1)), keyed("b").With(client.IfAbsent()), keyed("c"))
	next := s.broker.AddLog(stream, 1)
	s.wantResults(futures, "at 0", "deleted", "at 1", "at 2")
	var conditional []string
	for _, p := range s.broker.Publishes()[2:] {
		for _, c := range p.Conditions {
			conditional = append(conditional, p.Values[c.Record])
		}
	}
	if stored := s.broker.Values(next, 0); !slices.Equal(stored, []string{"old", "b", "c"}) || !slices.Equal(conditional, []string{"b"}) {
		t.Errorf("the new log has %q, of which %q had a condition", stored, conditional)
	}
}

func TestDedupIDCostsNoAllocation(t *testing.T) {
	s := newSharedBatch(t, nil)
	ctx := within(t)
	allocations := func(rec client.Record) float64 {
		return testing.AllocsPerRun(100, func() { s.p.PublishAsync(ctx, rec) })
	}
	id := fmt.Sprintf("%036d", 1)
	headers := []client.Header{{Key: "h"}}
	plain := allocations(client.Record{Key: []byte("k"), Headers: headers})
	for _, rec := range []client.Record{{DedupID: id}, {Key: []byte("k"), DedupID: id, Headers: headers}} {
		if n := allocations(rec); n > plain {
			t.Errorf("%+v takes %v allocations, and a plain record %v", rec, n, plain)
		}
	}
}

func TestRefusalOfANamedProducerWaitsForItsWriter(t *testing.T) {
	b := fakebroker.New(t)
	b.AddLog(stream, 1)
	p := connect(t, b).Publisher("orders", client.ProducerName("p"))
	if _, err := p.Publish(within(t), keyed("v"), client.Sequence(1)); err != nil {
		t.Fatal(err)
	}
	var refused, next client.Future
	err := client.RefuseDuringEncoding(p, func() {
		refused = p.PublishAsync(within(t), keyed("v"), client.Sequence(2))
		next = p.PublishAsync(within(t), keyed("v"), client.Sequence(3))
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := refused.Wait(within(t)); !errors.Is(err, code.PermissionDenied) {
		t.Errorf("the refused record: got %v", err)
	}
	if _, err := next.Wait(within(t)); !errors.Is(err, code.Closed) {
		t.Errorf("its successor: got %v", err)
	}
}
