// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"testing"
	"time"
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
