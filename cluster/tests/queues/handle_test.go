// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
)

func TestHandleKeepsClaimsAliveOverRestart(t *testing.T) {
	run(t, nil, client.GroupConfig{AckWait: time.Second}, func(t *testing.T, w *world) {
		var runs atomic.Int32
		w.pushN(2)
		w.consume("a").handle(2, func(ctx context.Context, _ *client.Message) error {
			runs.Add(1)
			time.Sleep(30 * time.Second)
			return context.Cause(ctx)
		})
		time.Sleep(3 * time.Second)
		w.restart()
		time.Sleep(30 * time.Second)
		if i := w.info(); runs.Load() != 2 || i.Totals.Acked != 2 || i.Totals.FailedAttempts != 0 {
			t.Errorf("2 jobs took %d runs: %+v", runs.Load(), i)
		}
	})
}

// The pause delays the redelivery until the handler has been cancelled.
func TestCancelledHandlerDoesNotFailTheRedelivery(t *testing.T) {
	run(t, nil, client.GroupConfig{AckWait: time.Second}, func(t *testing.T, w *world) {
		w.push("job")
		w.consume("a").handle(2, func(ctx context.Context, _ *client.Message) error {
			time.Sleep(20 * time.Second)
			return context.Cause(ctx)
		})
		time.Sleep(soon)
		w.must(w.g.Pause(t.Context()))
		w.restart()
		time.Sleep(10 * time.Second)
		w.must(w.g.Resume(t.Context()))
		time.Sleep(time.Minute)
		w.wantNoFailedAttempts()
	})
}

func TestUnreadMessagesAreReleased(t *testing.T) {
	run(t, nil, client.GroupConfig{AckWait: 400 * time.Millisecond}, func(_ *testing.T, w *world) {
		w.pushN(4)
		slow := w.consume("slow")
		w.ack(slow.next())
		time.Sleep(2 * time.Second)
		w.wantNoFailedAttempts()
		other := w.consume("other")
		w.are(other.rest(soon), numbers(2, 4)...)
		other.Close()
		w.push("later")
		w.is(slow.next(), "later", 1)
	})
}

// Q1: a new leader accepts an earlier leader's ack until it redelivers, and the pause keeps it from that.
func TestHandlerThatLostItsClaimAcksNothing(t *testing.T) {
	for name, handle := range map[string]func(context.Context, *client.Consumer) error{
		"Handle": func(ctx context.Context, g *client.Consumer) error {
			return g.Handle(ctx, 1, func(ctx context.Context, _ *client.Message) error {
				<-ctx.Done()
				return nil
			})
		},
		"HandleCalls": func(ctx context.Context, g *client.Consumer) error {
			return g.HandleCalls(ctx, 1, func(ctx context.Context, _ *client.Message) ([]byte, error) {
				<-ctx.Done()
				return []byte("half a result"), nil
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, nil, client.GroupConfig{AckWait: time.Second, MaxAttempts: 1}, func(t *testing.T, w *world) {
				w.push("job")
				k := w.consume("a")
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
				defer cancel()
				var handling sync.WaitGroup
				handling.Go(func() { _ = handle(ctx, k.Consumer) }) // it ends with ctx
				time.Sleep(soon)
				w.must(w.g.Pause(t.Context()))
				w.restart()
				handling.Wait()
				if i := w.info(); i.Ready != 1 || i.Totals.Acked != 0 || i.Totals.FailedAttempts != 0 {
					t.Errorf("want the job waiting, with all its attempts: %+v", i)
				}
			})
		})
	}
}
