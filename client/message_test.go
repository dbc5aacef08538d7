// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
)

func TestAcksShareFrames(t *testing.T) {
	b, l, q := queued(t, 1)
	const n = 1000
	vals := make([]string, n)
	for i := range vals {
		vals[i] = value(i)
	}
	b.Feed(l, 0, vals...)
	hold := make(chan struct{})
	b.Script(func(s *fakebroker.Script) {
		s.Settle = func(*wire.Settle) fakebroker.Verdict { return fakebroker.Verdict{Hold: hold} }
	})
	g := consume(t, q, client.MaxInFlight(n))
	var settled []*client.Settlement
	for i, m := range messages(t, g, n) {
		settled = append(settled, m.AckAsync())
		if i < 4 {
			await.True(t, "a separate Settle frame", func() bool { return len(b.Settles()) == i+1 })
		}
	}
	close(hold)
	for _, s := range settled {
		if err := s.Wait(within(t)); err != nil {
			t.Fatal(err)
		}
	}
	all := b.Settles()
	if len(all) != 5 || len(all[4].Runs) != 1 || all[4].Runs[0].Count != n-4 {
		t.Fatalf("%d settlements, the last of %d runs", len(all), len(all[len(all)-1].Runs))
	}
	if err := g.Flush(within(t)); err != nil {
		t.Fatal(err)
	}
}

func TestRefusedSettlementIsRetried(t *testing.T) {
	b, l, q := queued(t, 1)
	b.Feed(l, 0, "a")
	var tries atomic.Int32
	b.Script(func(s *fakebroker.Script) {
		s.Settle = func(*wire.Settle) fakebroker.Verdict {
			if tries.Add(1) < 4 {
				return fakebroker.Verdict{Err: code.New(code.Overloaded, "not now")}
			}
			return fakebroker.Verdict{}
		}
	})
	ack(t, messages(t, consume(t, q), 1)...)
	if n := tries.Load(); n != 4 {
		t.Fatalf("%d tries", n)
	}
}

// expire makes a claim time out.
func expire(t *testing.T, m *client.Message) {
	t.Helper()
	if err := m.Extend(within(t), time.Microsecond); err != nil {
		t.Fatal(err)
	}
}

func TestExtend(t *testing.T) {
	b, l, q := queued(t, 1)
	b.Feed(l, 0, "a")
	g := consume(t, q)
	m := messages(t, g, 1)[0]
	if err := m.Extend(within(t), time.Hour); err != nil {
		t.Fatal(err)
	}
	if left := time.Until(m.Deadline()); left < 50*time.Minute || left > time.Hour {
		t.Fatalf("ends in %v", left)
	}
	if err := m.Extend(within(t), 0); err != nil {
		t.Fatal(err)
	}
	for _, d := range []time.Duration{-1, 13 * time.Hour} {
		if err := m.Extend(within(t), d); !errors.Is(err, client.ErrBadRequest) {
			t.Fatalf("extend by %v: %v", d, err)
		}
	}
	expire(t, m)
	again := messages(t, g, 1)[0]
	if again.Attempt != 2 {
		t.Fatalf("attempt %d", again.Attempt)
	}
	wantError(t, m.Extend(within(t), 0), client.ErrNoLongerOwner, client.Fatal)
	wantError(t, m.Ack(within(t)), client.ErrNoLongerOwner, client.Fatal)
	ack(t, again)
	wantError(t, again.Extend(within(t), 0), client.ErrNoLongerOwner, client.Fatal)
}

// Messages that do not fit in the buffer are released, and requested again when there is capacity.
func TestConsumeBufferIsBounded(t *testing.T) {
	b, l, q := queued(t, 1)
	for i := range 20 {
		b.Feed(l, 0, fmt.Sprintf("%s%1000d", value(i), 0))
	}
	g := consume(t, q, client.ConsumeBuffer(3000))
	seen := map[string]bool{}
	for _, m := range messages(t, g, 20) {
		if m.Attempt != 1 || seen[string(m.Value)] {
			t.Fatalf("got %.10q again, attempt %d", m.Value, m.Attempt)
		}
		seen[string(m.Value)] = true
		ack(t, m)
	}
	// Either the excess was released and redelivered, or the client had stopped asking before it
	// arrived.
	gaveBack := func(f wire.Flow) bool { return len(f.Begun) > 0 && f.Begun[0].HandOut > 20 }
	await.True(t, "a pause or a redelivery to be reported", func() bool {
		return slices.ContainsFunc(b.Flows(), func(f wire.Flow) bool { return f.MaxInFlight == 0 || gaveBack(f) })
	})
}

func TestDrain(t *testing.T) {
	b, l, q := queued(t, 1)
	b.Feed(l, 0, "a", "b", "c", "d")
	g := consume(t, q)
	ms := messages(t, g, 2)
	done := make(chan error, 1)
	go func() { done <- g.Drain(within(t)) }()
	other := consume(t, connect(t, b).Queue("orders"))
	rest := messages(t, other, 2) // released at once
	if got := valuesOf(rest); !slices.Equal(got, []string{"c", "d"}) || rest[0].Attempt != 1 {
		t.Fatalf("the other got %q", got)
	}
	for _, err := range g.Messages(within(t)) {
		wantError(t, err, client.ErrClosed, client.Fatal)
	}
	ack(t, ms[0])
	select {
	case err := <-done:
		t.Fatalf("Drain returned while a message was in progress: %v", err)
	default:
	}
	ack(t, ms[1])
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	ack(t, rest...)
	if n := len(b.Group(l, "workers").Shards[0].Settled); n != 4 {
		t.Fatalf("%d settled", n)
	}
}

func TestDrainReturnsAtItsDeadline(t *testing.T) {
	b, l, q := queued(t, 1)
	b.Feed(l, 0, "a")
	g := consume(t, q)
	messages(t, g, 1)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if err := g.Drain(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("got %v", err)
	}
	m := messages(t, consume(t, connect(t, b).Queue("orders")), 1)[0]
	if m.Attempt != 1 {
		t.Fatalf("attempt %d", m.Attempt)
	}
}

// Close sends the pending settlements, and releases the unsettled messages.
func TestCloseFlushesAndReleases(t *testing.T) {
	b, l, q := queued(t, 2)
	b.Feed(l, 0, "a", "b", "c")
	b.Feed(l, 1, "d", "e", "f")
	g := consume(t, q)
	ms := messages(t, g, 4)
	s := []*client.Settlement{ms[0].AckAsync(), ms[1].AckAsync(), ms[2].AckAsync()}
	g.Close()
	g.Close()
	for _, s := range s {
		if err := s.Wait(within(t)); err != nil {
			t.Fatal(err)
		}
	}
	wantError(t, ms[3].Ack(within(t)), client.ErrClosed, client.Fatal)
	rest := messages(t, consume(t, q), 3)
	for _, m := range rest {
		if m.Attempt != 1 {
			t.Fatalf("attempt %d", m.Attempt)
		}
	}
}

func TestCloseWithoutABroker(t *testing.T) {
	b, l, q := queued(t, 1)
	b.Feed(l, 0, "a", "b")
	g := consume(t, q)
	ms := messages(t, g, 2)
	hold := make(chan struct{})
	defer close(hold)
	b.Script(func(s *fakebroker.Script) {
		s.Settle = func(*wire.Settle) fakebroker.Verdict { return fakebroker.Verdict{Hold: hold} }
	})
	sent := ms[0].AckAsync()
	await.True(t, "the settlement", func() bool { return len(b.Settles()) == 1 })
	b.Script(func(s *fakebroker.Script) {
		s.Consume = func(*wire.Consume) error { return code.New(code.Opening, "not now") }
	})
	joined := len(b.Consumes())
	b.KillConnections()
	await.True(t, "an attempt to rejoin", func() bool { return len(b.Consumes()) > joined })
	kept := ms[1].AckAsync()
	g.Close()
	wantError(t, sent.Wait(within(t)), client.ErrClosed, client.Unknown)
	wantError(t, kept.Wait(within(t)), client.ErrClosed, client.Refused)
}

func TestInvalidErrorTypeLeavesTheMessageUnsettled(t *testing.T) {
	b, l, q := queued(t, 1)
	shard := b.Group(l, "workers").Shards[0]
	b.Feed(l, 0, "not_found", "")
	stop := handling(t, consume(t, q), 1, func(ctx context.Context, m *client.Message) error {
		for _, invalid := range []string{"two\nlines", "\xff", strings.Repeat("t", client.MaxErrorType+1)} {
			if err := m.ReplyError(ctx, invalid, ""); !errors.Is(err, client.ErrBadRequest) || m.Settled() {
				t.Errorf("the type %.20q: got %v", invalid, err)
			}
		}
		return &client.ErrorReply{Type: string(m.Value), Message: "no user 7"}
	})
	await.True(t, "two error replies", func() bool {
		settled, _ := settledIn(b, shard)
		return settled == 2
	})
	_ = stop()
}

func TestFenceRisesIfARestoreUndoesAReset(t *testing.T) {
	lost := client.Fence{Resets: 1, Generation: 1, HandOut: 9}
	restored := client.Fence{Generation: 2, HandOut: 1}
	if restored.Compare(lost) <= 0 {
		t.Errorf("%+v is not after %+v", restored, lost)
	}
}
