// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
	"margay.dev/wire"
)

// silentAboutCancelledWills returns a broker that registers last wills and counts them, but never
// confirms a cancellation.
func silentAboutCancelledWills(t *testing.T) (b *fakebroker.Broker, registered *atomic.Int32) {
	t.Helper()
	b = fakebroker.New(t)
	b.AddLog(stream, 1)
	registered = new(atomic.Int32)
	b.Script(func(s *fakebroker.Script) {
		s.Will = func(request wire.Type) wire.Frame {
			if request == wire.TypeClearLast {
				return nil
			}
			registered.Add(1)
			return &wire.Done{}
		}
	})
	return b, registered
}

// onWillWarning is a log destination that is called for each warning of an unconfirmed cancellation.
type onWillWarning func()

func (f onWillWarning) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "cancelling last wills was not confirmed") {
		f()
	}
	return len(line), nil
}

func registerWill(t *testing.T, c *client.Client) error {
	t.Helper()
	_, err := c.LastRecord(t.Context(), stream, client.Record{}, time.Minute)
	return err
}

func TestConcurrentClosesWarnOnceOfUncancelledWills(t *testing.T) {
	t.Parallel()
	b, _ := silentAboutCancelledWills(t)
	var warnings atomic.Int32
	log := onWillWarning(func() { warnings.Add(1) })
	c := connect(t, b, client.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
	for range 3 {
		if err := registerWill(t, c); err != nil {
			t.Fatal(err)
		}
	}
	var closing sync.WaitGroup
	for range 8 {
		closing.Go(c.Close)
	}
	closing.Wait()
	if got := warnings.Load(); got != 1 {
		t.Errorf("got %d warnings, want 1", got)
	}
}

// Close would not cancel a will that reached the broker now.
func TestClosingClientRegistersNoWill(t *testing.T) {
	t.Parallel()
	b, registered := silentAboutCancelledWills(t)
	var c *client.Client
	var refusal error
	// Close waits for its warning, so this call falls within Close on a machine of any speed.
	log := onWillWarning(func() { refusal = registerWill(t, c) })
	c = connect(t, b, client.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
	if err := registerWill(t, c); err != nil {
		t.Fatal(err)
	}
	before := registered.Load()
	c.Close()
	if !errors.Is(refusal, client.ErrClosed) {
		t.Errorf("LastRecord during Close returned %v, want ErrClosed", refusal)
	}
	if registered.Load() != before {
		t.Error("a will reached the broker during Close")
	}
}
