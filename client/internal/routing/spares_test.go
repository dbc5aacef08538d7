// SPDX-License-Identifier: Apache-2.0

package routing

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/client/internal/link"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

func TestSparesWaitUntilAQueuedDialHasBeenGreeted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const queuedFor = 5 * time.Second
		r, rng := offline(), backoff.NewRand(rand.New(rand.NewPCG(1, 2)))
		r.brokers = []string{"leader", "spare", "third"}
		r.cfg = link.Config{
			Addresses: []string{"leader"}, Pacer: link.NewPacer(link.DefaultTimeout, rng), Rand: rng, Logger: slog.New(slog.DiscardHandler),
			Dial: func(_ context.Context, _ string, options link.DialOptions) (session.Conn, error) {
				options.Queued()
				time.Sleep(queuedFor)
				return nil, code.New(code.Unavailable, "the test ends the dial")
			},
		}
		r.seed = link.New(r.cfg)
		defer r.seed.Close()
		mayDial := func() bool {
			r.mu.Lock()
			defer r.mu.Unlock()
			return r.pauseBefore("spare") <= 0
		}
		if !mayDial() {
			t.Fatal("a spare waits although no broker has queued a dial")
		}
		began := time.Now()
		_, _ = r.seed.Try(t.Context())
		for !mayDial() {
			time.Sleep(time.Second)
		}
		if waited := time.Since(began); waited != queuedFor+greetingPause {
			t.Errorf("the spare waited for %v, want %v", waited, queuedFor+greetingPause)
		}
	})
}
