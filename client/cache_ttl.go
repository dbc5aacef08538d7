// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/wait"
)

const (
	// ttlMaxAge is the age at which a write refreshes the cache's default TTL in the background.
	ttlMaxAge = time.Second
	// ttlWait is how long the first writes after a pause wait for that refresh.
	ttlWait = 100 * time.Millisecond
)

// ttlSetting is a cache's default TTL as last looked up. The client applies the default to each
// write, so it must notice when an operator changes it.
type ttlSetting struct {
	micros    uint64
	checked   time.Time
	refreshed chan struct{} // non-nil during a lookup, and closed after it
	waitUntil time.Time     // writes wait for the lookup until this time
}

// defaultTTL returns the cache's default TTL, or 0 if it has none.
func (p *Publisher) defaultTTL(ctx context.Context, r *route) time.Duration {
	s := r.ttl.Load()
	if s.refreshed == nil && time.Since(s.checked) >= ttlMaxAge {
		p.refreshTTL(r, s)
		s = r.ttl.Load()
	}
	if s.refreshed != nil && time.Now().Before(s.waitUntil) {
		wait.SleepOrWake(ctx, time.Until(s.waitUntil), s.refreshed)
	}
	return min(micros(r.ttl.Load().micros), batch.MaxSchedule)
}

func (p *Publisher) refreshTTL(r *route, old *ttlSetting) {
	next := &ttlSetting{micros: old.micros, refreshed: make(chan struct{})}
	if time.Since(old.checked) >= 2*ttlMaxAge {
		next.waitUntil = time.Now().Add(ttlWait)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || !r.ttl.CompareAndSwap(old, next) {
		return
	}
	p.c.caller.wg.Go(func() {
		defer close(next.refreshed)
		micros := old.micros
		if info, err := p.c.lookup(p.ctx, p.name); err == nil && info.Log == r.info.Log {
			micros = info.DefaultTTL
		} else if err == nil {
			p.drop(r) // the cache was recreated
		}
		r.ttl.Store(&ttlSetting{micros: micros, checked: time.Now()})
	})
}
