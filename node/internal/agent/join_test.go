// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"testing"
	"time"

	"margay.dev/wire/await"
)

func TestOneBadInstanceDoesNotStopABroker(t *testing.T) {
	l, foreign := newLab(t, ""), newLab(t, "")
	cfg := l.config("b1")
	b := l.start(cfg)
	l.await("the saved catalog", func() bool {
		saved, _ := (&Agent{cfg: cfg, log: cfg.Logger, catalog: newCatalog()}).load()
		return saved
	})
	b.stop()

	t.Run("expired certificate", func(t *testing.T) {
		cfg := cfg
		cfg.TLS = cfg.TLS.Clone()
		cfg.TLS.Time = func() time.Time { return time.Now().AddDate(100, 0, 0) }
		if _, err := Start(t.Context(), cfg); err != nil {
			t.Error(err)
		}
	})

	l.stopPlane[0]()
	cfg.URLs = []string{foreign.urls[0], l.urls[0]}
	t.Run("foreign certificate", func(t *testing.T) {
		if _, err := Start(t.Context(), cfg); err != nil {
			t.Error(err)
		}
	})
	t.Run("foreign certificate and no saved catalog", func(t *testing.T) {
		cfg.Dir = t.TempDir()
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		if _, err := Start(ctx, cfg); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want to wait for the other instance", err)
		}
	})
}

// An instance's address leaves the list for a moment if joined nodes exchange their addresses.
func TestInstanceAcceptsHeartbeatsAfterItsAddressReturns(t *testing.T) {
	l := newLab(t, "")
	b := l.start(l.config("b1"))
	in := b.instances()[0]
	// A counter that began again would take minutes to pass this many heartbeats.
	for ctx, sent := await.Within(t), 0; sent < 1000; sent++ {
		for last := in.contact.Load(); in.contact.Load() == last; time.Sleep(100 * time.Microsecond) {
			must(0, ctx.Err())
			b.wakeHeartbeats()
		}
	}
	must(0, b.SetInstances([]string{newLab(t, "").urls[0]}))
	must(0, b.SetInstances(l.urls))
	l.await("a heartbeat to the returned address", b.InContact)
	l.isolate("b2")
	l.await("the instance to use a new heartbeat", func() bool {
		nodes, err := l.api.Nodes(t.Context())
		return err == nil && len(nodes) == 1 && len(nodes[0].Unreachable) == 1
	})
}
