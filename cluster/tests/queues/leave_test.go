// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/wire/session/sessiontest"
)

func skipOverTLS(t *testing.T) {
	t.Helper()
	if sessiontest.Transport() == "tls" {
		t.Skip("the simulated network cannot cut or delay a TCP connection")
	}
}

// wantNoFailedAttempts waits until no message is claimed and checks that none has used an attempt.
func (w *world) wantNoFailedAttempts() {
	w.t.Helper()
	w.eventually("the claims to end", func() bool { return w.info().InFlight == 0 })
	if n := w.info().Totals.FailedAttempts; n != 0 {
		w.t.Fatalf("%d attempts failed, want none", n)
	}
}

// Handle rejoins to report its concurrency. Drain interrupts each phase of that.
func TestDrainDuringRejoinUsesNoAttempt(t *testing.T) {
	skipOverTLS(t)
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		const delay = 10 * time.Millisecond
		w.b.Network.SetWeather(bubble.Weather{Delay: delay})
		for life := delay / 2; life < 8*delay; life += delay {
			w.push("job")
			g, err := w.q.Consume(t.Context(), "g")
			w.must(err)
			ctx, cancel := context.WithTimeout(t.Context(), life)
			_ = g.Handle(ctx, 3, func(context.Context, *client.Message) error { return nil })
			cancel()
			w.must(g.Drain(t.Context()))
			w.wantNoFailedAttempts()
		}
	})
}

func TestCancelledConsumeUsesNoAttempt(t *testing.T) {
	skipOverTLS(t)
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		const delay = 10 * time.Millisecond
		w.pushN(3)
		w.b.Network.SetWeather(bubble.Weather{Delay: delay})
		for timeout := 10 * delay; timeout > 0; timeout -= delay / 2 {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			if g, err := w.q.Consume(ctx, "g"); err == nil {
				g.Close()
			}
			cancel()
			time.Sleep(10 * delay)
		}
		w.wantNoFailedAttempts()
	})
}

// Close stops waiting and resets the lane, which discards the Leave frame.
func TestCloseDuringOutageUsesNoAttempt(t *testing.T) {
	skipOverTLS(t)
	run(t, nil, client.GroupConfig{}, func(_ *testing.T, w *world) {
		w.pushN(3)
		k := w.consume("a")
		time.Sleep(soon)
		w.b.Network.CutOff(k.host)
		k.Close()
		w.b.Network.Heal()
		w.wantNoFailedAttempts()
	})
}
