// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
)

// holdAll makes the broker withhold every response until release is called.
func holdAll(b *fakebroker.Broker) (release func()) {
	hold := make(chan struct{})
	b.Script(func(s *fakebroker.Script) {
		s.Publish = func(fakebroker.Publish) fakebroker.Verdict { return fakebroker.Verdict{Hold: hold} }
	})
	return sync.OnceFunc(func() { close(hold) })
}

func publishAsync(t testing.TB, p *client.Publisher, from, to int) []client.Future {
	t.Helper()
	var fs []client.Future
	for i := from; i < to; i++ {
		fs = append(fs, p.PublishAsync(within(t), client.Record{Value: []byte(value(i))}))
	}
	return fs
}

func waitAll(t testing.TB, fs []client.Future) []client.Ack {
	t.Helper()
	var acks []client.Ack
	for i, f := range fs {
		ack, err := f.Wait(within(t))
		if err != nil {
			t.Fatalf("record %d: %v", i, err)
		}
		acks = append(acks, ack)
	}
	return acks
}

func wantValues(t testing.TB, got []string, n int) {
	t.Helper()
	if len(got) != n {
		t.Fatalf("%d records are stored, want %d", len(got), n)
	}
	for i, v := range got {
		if v != value(i) {
			t.Fatalf("record %d is %s, want %s", i, v, value(i))
		}
	}
}

// A batch is sent at once if fewer than four are in flight. Otherwise it grows.
func TestBatchesGrowOnlyWhileFourAreInFlight(t *testing.T) {
	b := fakebroker.New(t)
	l := b.AddLog(stream, 1)
	release := holdAll(b)
	defer release()
	p := connect(t, b).Publisher("orders")
	var fs []client.Future
	for i := range 4 {
		fs = append(fs, publishAsync(t, p, i, i+1)...)
		await.True(t, "a single-record batch to arrive", func() bool { return len(b.Publishes()) == i+1 })
	}
	fs = append(fs, publishAsync(t, p, 4, 500)...)
	if n := len(b.Publishes()); n != 4 {
		t.Fatalf("%d batches are on the lane, want 4", n)
	}
	release()
	for i, ack := range waitAll(t, fs) {
		if ack.Offset != uint64(i) {
			t.Fatalf("record %d got offset %d", i, ack.Offset)
		}
	}
	got := b.Publishes()
	if len(got) != 5 || got[4].Count != 496 {
		t.Fatalf("batch sizes %v, want one of 496 records after the first four", counts(got))
	}
	wantValues(t, b.Values(l, 0), 500)
}

func counts(ps []fakebroker.Publish) []int {
	var out []int
	for _, p := range ps {
		out = append(out, p.Count)
	}
	return out
}

func TestBatchEndsAtItsBounds(t *testing.T) {
	b := fakebroker.New(t)
	b.AddLog(stream, 1)
	release := holdAll(b)
	defer release()
	p := connect(t, b).Publisher("orders")
	fs := publishAsync(t, p, 0, 1)
	await.True(t, "the first batch", func() bool { return len(b.Publishes()) == 1 })
	fs = append(fs, publishAsync(t, p, 0, 25_000)...)
	big := make([]byte, 300<<10)
	for range 8 {
		fs = append(fs, p.PublishAsync(within(t), client.Record{Value: big}))
	}
	fs = append(fs, p.PublishAsync(within(t), client.Record{Value: make([]byte, 3<<20)}))
	release()
	waitAll(t, fs)
	for _, got := range b.Publishes() {
		if got.Count > 10_000 || (got.Count > 1 && got.Size > 1<<20) {
			t.Errorf("a batch of %d records and %d bytes", got.Count, got.Size)
		}
	}
}

func TestSequencesFollowEachOther(t *testing.T) {
	b := fakebroker.New(t)
	b.AddLog(stream, 1)
	p := connect(t, b, client.WithAck(client.AckLeader)).Publisher("orders")
	for i := range 5 {
		if _, err := p.Publish(within(t), client.Record{Value: []byte(value(i))}); err != nil {
			t.Fatal(err)
		}
	}
	for i, got := range b.Publishes() {
		if got.Sequence != uint64(i+1) || got.Before != uint64(i) || got.Producer == 0 || got.Ack != wire.AckLeader {
			t.Errorf("publish %d: %+v", i, got)
		}
		if got.TimeoutMs == 0 || got.TimeoutMs > 120_000 {
			t.Errorf("publish %d: TimeoutMs = %d, want 1 to 120000", i, got.TimeoutMs)
		}
	}
}

// S7: despite lost responses, broken connections and restarts, each record is stored once and in
// order.
func TestRetriesAreStoredOnce(t *testing.T) {
	b := fakebroker.New(t)
	l := b.AddLog(stream, 1)
	n := 0
	b.Script(func(s *fakebroker.Script) {
		s.Publish = func(fakebroker.Publish) fakebroker.Verdict {
			n++
			switch n % 7 {
			case 1:
				return fakebroker.Verdict{Err: code.New(code.Overloaded, "busy").Retry(time.Millisecond)}
			case 2:
				return fakebroker.Verdict{Err: code.New(code.OutcomeUnknown, "lost"), Apply: true}
			case 4:
				return fakebroker.Verdict{Kill: true}
			case 5:
				return fakebroker.Verdict{Kill: true, Err: code.New(code.Internal, "not stored")}
			}
			return fakebroker.Verdict{}
		}
	})
	p := connect(t, b).Publisher("orders")
	const records = 400
	var fs []client.Future
	for i := range records {
		fs = append(fs, publishAsync(t, p, i, i+1)...)
		if i%20 == 0 {
			waitAll(t, fs[len(fs)-1:])
		}
	}
	for i, ack := range waitAll(t, fs) {
		if ack.Offset != uint64(i) {
			t.Fatalf("record %d got offset %d", i, ack.Offset)
		}
	}
	wantValues(t, b.Values(l, 0), records)
}

// A broker that restarts on its port is found again, and nothing is lost or repeated.
func TestPublisherSurvivesRestarts(t *testing.T) {
	b := fakebroker.New(t)
	l := b.AddLog(stream, 2)
	c := connect(t, b)
	p := c.Publisher("orders")
	const records = 300
	var fs []client.Future
	for i := range records {
		rec := client.Record{Key: []byte("same"), Value: []byte(value(i))}
		fs = append(fs, p.PublishAsync(within(t), rec))
		if i%100 == 50 {
			waitAll(t, fs[len(fs)-1:])
			b.Stop()
			b.Start()
		}
	}
	acks := waitAll(t, fs)
	wantValues(t, b.Values(l, int(acks[0].Shard)), records)
}

// A cancelled publish is stored at most once, and does not affect the next.
func TestCancelledPublishDoesNotAffectTheNext(t *testing.T) {
	b := fakebroker.New(t)
	l := b.AddLog(stream, 1)
	p := connect(t, b).Publisher("orders")
	for round := range 30 {
		release := holdAll(b)
		ctx, cancel := context.WithCancel(within(t))
		done := make(chan error, 1)
		go func() {
			_, err := p.Publish(ctx, client.Record{Value: []byte(value(2 * round))})
			done <- err
		}()
		await.True(t, "the publish to arrive", func() bool { return len(b.Publishes()) == 2*round+1 })
		cancel()
		wantError(t, <-done, client.ErrCancelled, client.Unknown)
		f := publishAsync(t, p, 2*round+1, 2*round+2)
		await.True(t, "the next publish to arrive", func() bool { return len(b.Publishes()) == 2*round+2 })
		release()
		if ack := waitAll(t, f)[0]; ack.Offset != uint64(2*round+1) {
			t.Fatalf("round %d: offset %d", round, ack.Offset)
		}
	}
	wantValues(t, b.Values(l, 0), 60)
}

// Cancelled waits do not affect other records.
func TestCancelledWaitsDoNotAffectOtherRecords(t *testing.T) {
	b := fakebroker.New(t)
	l := b.AddLog(stream, 1)
	p := connect(t, b).Publisher("orders")
	release := holdAll(b)
	defer release()
	impatient, cancel := context.WithCancel(within(t))
	results := make([]error, 100)
	var wg sync.WaitGroup
	for i := range results {
		wg.Go(func() {
			ctx := within(t)
			if i%2 == 0 {
				ctx = impatient
			}
			_, results[i] = p.Publish(ctx, client.Record{Value: fmt.Appendf(nil, "%d", i)})
		})
	}
	await.True(t, "publishes to be in flight", func() bool { return len(b.Publishes()) >= 1 })
	cancel()
	release()
	wg.Wait()
	stored := b.Values(l, 0)
	for i, err := range results {
		n := 0
		for _, v := range stored {
			if v == fmt.Sprint(i) {
				n++
			}
		}
		switch {
		case err == nil && n != 1, n > 1:
			t.Errorf("record %d: error %v, stored %d times", i, err, n)
		case err != nil && client.AsError(err).Class != client.Unknown && n != 0:
			t.Errorf("record %d: error %v of class %v, and it is stored", i, err, client.AsError(err).Class)
		}
		if i%2 == 1 && err != nil {
			t.Errorf("record %d, whose caller waited: %v", i, err)
		}
	}
	if _, err := p.Publish(within(t), client.Record{Value: []byte("after")}); err != nil {
		t.Fatal(err)
	}
}

// A record that times out is skipped by its successor.
func TestAbandonedBatchIsSkipped(t *testing.T) {
	withGrowingTimeout(t, 100*time.Millisecond, func(timeout time.Duration) error {
		b := fakebroker.New(t)
		l := b.AddLog(stream, 1)
		p := connect(t, b, client.WithDeliveryTimeout(timeout)).Publisher("orders")
		b.Script(func(s *fakebroker.Script) {
			s.Publish = func(fakebroker.Publish) fakebroker.Verdict {
				return fakebroker.Verdict{Err: code.New(code.StorageFull, "full")}
			}
		})
		_, err := p.Publish(within(t), client.Record{Value: []byte("lost")})
		// It may time out while a response is in flight or, on a slow machine, before it was sent.
		if e := client.AsError(err); e == nil || (e.Code == code.StorageFull && e.Class != client.Refused) ||
			(e.Code == code.Timeout && e.Class == client.Fatal) {
			t.Fatalf("error is %v", err)
		} else if e.Class != client.Refused {
			return err // an attempt is in flight and could still be stored
		}
		b.Script(func(s *fakebroker.Script) { s.Publish = nil })
		for i := range 3 {
			if _, err := p.Publish(within(t), client.Record{Value: []byte(value(i))}); err != nil {
				return err
			}
		}
		wantValues(t, b.Values(l, 0), 3)
		got := b.Publishes()
		if last := got[len(got)-1]; last.Before != last.Sequence-1 || last.Sequence < 3 {
			t.Errorf("the last publish is %+v", last)
		}
		return nil
	})
}

// If a broker stops responding on an open connection, the outcome of sent records is unknown. The
// publisher recovers when the broker does.
func TestSilentLaneIsReplaced(t *testing.T) {
	withGrowingTimeout(t, 300*time.Millisecond, func(timeout time.Duration) error {
		b := fakebroker.New(t)
		l := b.AddLog(stream, 1)
		release := holdAll(b)
		defer release()
		p := connect(t, b, client.WithDeliveryTimeout(timeout)).Publisher("orders")
		began := time.Now()
		late := func() bool { return time.Since(began) >= timeout }
		var fs []client.Future
		for i := range 4 {
			fs = append(fs, publishAsync(t, p, i, i+1)...)
			await.True(t, "a batch to arrive", func() bool { return len(b.Publishes()) > i || late() })
		}
		if late() {
			return errors.New("the batches did not arrive before the first expired")
		}
		b.Script(func(s *fakebroker.Script) { s.Publish = nil })
		for _, f := range fs {
			_, err := f.Wait(within(t))
			wantError(t, err, client.ErrTimeout, client.Unknown)
		}
		await.True(t, "the publisher to recover", func() bool {
			_, err := p.Publish(within(t), client.Record{Value: []byte("after")})
			return err == nil
		})
		if n := b.Connections(); n != 1 {
			t.Errorf("%d connections were made, want 1: only the lane should be replaced", n)
		}
		got := b.Values(l, 0)
		wantValues(t, got[:4], 4)
		if got[len(got)-1] != "after" {
			t.Errorf("the acknowledged record is not the last one stored: %v", got)
		}
		return nil
	})
}

func TestUnreachableBrokerEndsAsRefused(t *testing.T) {
	withGrowingTimeout(t, 300*time.Millisecond, func(timeout time.Duration) error {
		b := fakebroker.New(t)
		b.AddLog(stream, 1)
		p := connect(t, b, client.WithDeliveryTimeout(timeout)).Publisher("orders")
		if _, err := p.Publish(within(t), client.Record{Value: []byte("a")}); err != nil {
			return err
		}
		b.Stop()
		_, err := p.Publish(within(t), client.Record{Value: []byte("b")})
		if e := client.AsError(err); e == nil || e.Class == client.Fatal {
			t.Fatalf("error is %v", err)
		}
		return nil
	})
}

// A producer that the shard has evicted recovers automatically.
func TestEvictedProducerRecovers(t *testing.T) {
	b := fakebroker.New(t)
	l := b.AddLog(stream, 1)
	p := connect(t, b).Publisher("orders")
	for i := range 10 {
		if i == 5 {
			b.Change(l.Shards[0].Forget)
		}
		if _, err := p.Publish(within(t), client.Record{Value: []byte(value(i))}); err != nil {
			t.Fatal(err)
		}
	}
	wantValues(t, b.Values(l, 0), 10)
}

func TestFatalErrorFailsOnlyOneBatch(t *testing.T) {
	b := fakebroker.New(t)
	l := b.AddLog(stream, 1)
	b.Script(func(s *fakebroker.Script) {
		s.Publish = func(p fakebroker.Publish) fakebroker.Verdict {
			if slices.Contains(p.Values, "bad") {
				return fakebroker.Verdict{Err: code.New(code.PermissionDenied, "no")}
			}
			return fakebroker.Verdict{}
		}
	})
	p := connect(t, b).Publisher("orders")
	var fs []client.Future
	for i := range 20 {
		fs = append(fs, publishAsync(t, p, i, i+1)...)
		if i == 10 {
			waitAll(t, fs) // so that the bad record gets its own batch
			_, err := p.Publish(within(t), client.Record{Value: []byte("bad")})
			wantError(t, err, client.ErrPermissionDenied, client.Fatal)
		}
	}
	waitAll(t, fs)
	wantValues(t, b.Values(l, 0), 20)
}

func TestWithoutIdempotenceNothingIsRepeated(t *testing.T) {
	b := fakebroker.New(t)
	l := b.AddLog(stream, 1)
	p := connect(t, b).Publisher("orders", client.WithoutIdempotence())
	b.Script(func(s *fakebroker.Script) {
		s.Publish = func(fakebroker.Publish) fakebroker.Verdict { return fakebroker.Verdict{Kill: true} }
	})
	_, err := p.Publish(within(t), client.Record{Value: []byte(value(0))})
	wantError(t, err, client.ErrOutcomeUnknown, client.Unknown)
	b.Script(func(s *fakebroker.Script) { s.Publish = nil })
	if _, err := p.Publish(within(t), client.Record{Value: []byte(value(1))}); err != nil {
		t.Fatal(err)
	}
	wantValues(t, b.Values(l, 0), 2)
}

// An unsolicited response closes the lane, but loses no records.
func TestUnsolicitedResponseLosesNoRecords(t *testing.T) {
	b := fakebroker.New(t)
	l := b.AddLog(stream, 1)
	n := 0
	b.Script(func(s *fakebroker.Script) {
		s.Publish = func(fakebroker.Publish) fakebroker.Verdict { n++; return fakebroker.Verdict{Twice: n%3 == 0} }
	})
	p := connect(t, b).Publisher("orders")
	for i := range 12 {
		if _, err := p.Publish(within(t), client.Record{Value: []byte(value(i))}); err != nil {
			t.Fatal(err)
		}
	}
	wantValues(t, b.Values(l, 0), 12)
}

func TestDeletedLogIsLookedUpAgain(t *testing.T) {
	b := fakebroker.New(t)
	b.AddLog(stream, 1)
	p := connect(t, b).Publisher("orders")
	if _, err := p.Publish(within(t), client.Record{Value: []byte("old")}); err != nil {
		t.Fatal(err)
	}
	l := b.AddLog(stream, 2)
	ack, err := p.Publish(within(t), client.Record{Value: []byte(value(0))})
	if err != nil {
		t.Fatal(err)
	}
	wantValues(t, b.Values(l, int(ack.Shard)), 1)
}
