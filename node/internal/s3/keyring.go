// SPDX-License-Identifier: Apache-2.0

package s3

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	renewTimeout = 10 * time.Second
	// renewPause is the least time between two renewals of keys that still work.
	renewPause = 5 * time.Second
)

// keyring holds the keys of a source. From 80% of their life on, a request starts their renewal and does
// not wait for it. An outage of the source thus has no effect until they expire.
type keyring struct {
	fetch func(context.Context) (credentials.Value, error)

	mu      sync.Mutex
	keys    credentials.Value
	renewAt time.Time
	refused bool     // the store has refused keys since the last renewal
	renewal *renewal // the renewal in flight, or nil
}

type renewal struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error // nil if there are keys to use; set before done is closed
}

// await returns once [keyring.current] has keys. It must precede each call of the library, whose own wait
// would hold a lock and ignore ctx.
func (k *keyring) await(ctx context.Context) error {
	r := k.renewIfDue()
	if r == nil {
		return nil
	}
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return fmt.Errorf("wait for credentials: %w", ctx.Err())
	}
}

// renewIfDue returns the renewal that a request must wait for, or nil.
func (k *keyring) renewIfDue() *renewal {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	usable := !k.refused && now.Before(k.keys.Expiration)
	if k.renewal == nil && (!usable || now.After(k.renewAt)) {
		ctx, cancel := context.WithTimeout(context.Background(), renewTimeout)
		k.renewal = &renewal{cancel: cancel, done: make(chan struct{})}
		go k.renew(ctx, k.renewal)
	}
	if usable {
		return nil
	}
	return k.renewal
}

func (k *keyring) renew(ctx context.Context, r *renewal) {
	defer close(r.done)
	defer r.cancel()
	keys, err := k.fetch(ctx)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.renewal = nil
	k.refused = false
	switch now := time.Now(); {
	case err == nil:
		k.keys = keys
		k.renewAt = now.Add(max(keys.Expiration.Sub(now)/5*4, renewPause))
	case now.Before(k.keys.Expiration): // even refused keys may work for another kind of request
		k.renewAt = now.Add(renewPause)
	default:
		r.err = err
	}
}

// refuse makes the next request wait for a renewal.
func (k *keyring) refuse() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.refused = true
}

// close ends the renewal in flight, if any.
func (k *keyring) close() {
	k.mu.Lock()
	r := k.renewal
	k.mu.Unlock()
	if r != nil {
		r.cancel()
		<-r.done
	}
}

func (k *keyring) current() credentials.Value {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keys
}

// IsExpired implements [credentials.Provider]. It keeps the library from caching keys.
func (k *keyring) IsExpired() bool { return true }

func (k *keyring) Retrieve() (credentials.Value, error) { return k.current(), nil }

func (k *keyring) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return k.Retrieve()
}
