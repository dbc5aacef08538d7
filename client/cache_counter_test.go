// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
)

func wantUpgradeAdvice(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, code.Unsupported) || !strings.Contains(err.Error(), "initial TTL") || client.AsError(err).Class != client.Fatal {
		t.Errorf("got %v, want a fatal error that names the initial TTL as unsupported", err)
	}
}

func TestOldBrokerGetsNoInitialTTL(t *testing.T) {
	b, _, k := cached(t, 1)
	_, _, err := k.Add(within(t), "n", 1, client.InitialTTL(time.Minute))
	wantUpgradeAdvice(t, err)
	if sent := b.Publishes(); len(sent) > 0 {
		t.Errorf("the broker got %+v", sent)
	}
}

// During an upgrade, the leader may be older than the broker whose features Add has checked.
func TestOldLeaderFailsOnlyTheIncrementWithAnInitialTTL(t *testing.T) {
	b := fakebroker.New(t)
	b.Features.Store(uint64(wire.FeatureInitialTTL))
	b.AddLog(stream, 1)
	c := connect(t, b)
	k := c.Cache("orders")
	put(t, k, "first", "1")
	b.Features.Store(0)
	b.KillConnections()
	await.True(t, "a connection without the feature", func() bool {
		_, err := k.Put(within(t), "first", []byte("2"))
		return err == nil && !client.HasFeature(c, wire.FeatureInitialTTL)
	})
	b.Script(func(s *fakebroker.Script) {
		s.Publish = func(p fakebroker.Publish) (v fakebroker.Verdict) {
			if slices.ContainsFunc(p.Derives, func(d wire.Derive) bool { return d.Op > wire.OpTouch }) {
				v.Err = code.New(code.BadRequest, "the frame cannot be read")
			}
			return v
		}
	})
	// The writes are queued much faster than they are sent, so they share batches.
	var adds, puts []client.Future
	for range 50 {
		puts = append(puts, k.PutAsync(within(t), "other", []byte("1")))
		adds = append(adds, client.AddUnchecked(within(t), k, "n", time.Minute))
	}
	for i := range adds {
		_, err := adds[i].Wait(within(t))
		wantUpgradeAdvice(t, err)
		if _, err := puts[i].Wait(within(t)); err != nil {
			t.Errorf("another write has failed: %v", err)
		}
	}
}
