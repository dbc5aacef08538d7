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
	"margay.dev/wire/code"
)

func wantUpgradeAdvice(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, code.Unsupported) || !strings.Contains(err.Error(), "initial TTL") || client.AsError(err).Class != client.Fatal {
		t.Errorf("got %v, want a fatal error that names the initial TTL as unsupported", err)
	}
}

// cachedWithoutInitialTTL returns a broker that fails to parse an initial TTL while it lacks the feature, as one
// of 0.11 does.
func cachedWithoutInitialTTL(t *testing.T) (*fakebroker.Broker, *client.Cache) {
	t.Helper()
	b := fakebroker.New(t)
	b.AddLog(stream, 1)
	b.Lack(wire.FeatureInitialTTL)
	b.Script(func(s *fakebroker.Script) {
		s.Publish = func(p fakebroker.Publish) (v fakebroker.Verdict) {
			isOld := !b.Has(wire.FeatureInitialTTL)
			if isOld && slices.ContainsFunc(p.Derives, func(d wire.Derive) bool { return d.Op > wire.OpTouch }) {
				v.Err = code.New(code.BadRequest, "the frame cannot be read")
			}
			return v
		}
	})
	return b, connect(t, b).Cache("orders")
}

func TestInitialTTLWorksOnceTheLeaderIsUpgraded(t *testing.T) {
	b, k := cachedWithoutInitialTTL(t)
	_, _, err := k.Add(within(t), "n", 1, client.InitialTTL(time.Minute))
	wantUpgradeAdvice(t, err)

	b.Lack(0)
	b.KillConnections()
	if sum, _, err := k.Add(within(t), "n", 1, client.InitialTTL(time.Minute)); err != nil || sum != 1 {
		t.Errorf("after the upgrade: got %d, %v, want 1", sum, err)
	}
}

func TestOldLeaderFailsOnlyTheIncrementWithAnInitialTTL(t *testing.T) {
	_, k := cachedWithoutInitialTTL(t)
	put(t, k, "first", "1")
	// The writes are queued much faster than they are sent, so they share batches.
	var adds, puts []client.Future
	for range 50 {
		puts = append(puts, k.PutAsync(within(t), "other", []byte("1")))
		adds = append(adds, client.AddAsync(within(t), k, "n", time.Minute))
	}
	for i := range adds {
		_, err := adds[i].Wait(within(t))
		wantUpgradeAdvice(t, err)
		if _, err := puts[i].Wait(within(t)); err != nil {
			t.Errorf("another write has failed: %v", err)
		}
	}
}
