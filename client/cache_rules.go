// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// This file applies a cache's rules to the records that do not come through a [Cache]. The broker cannot
// apply the TTL, because a stored record looks the same with [NoTTL] and without any option.

// needsCacheRules reports whether rec is for a cache, and no [Cache] has prepared it.
func needsCacheRules(info *wire.LogInfo, rec *Record) bool {
	return info.Keep == wire.KeepNewest && !rec.options.prepared
}

// prepareForCache gives a value the default TTL, unless the caller has chosen its lifetime. It refuses a
// record that a get of its key would not find.
func prepareForCache(name string, info *wire.LogInfo, rec *Record, defaultTTL time.Duration) *Error {
	if rec.TTL == 0 && rec.options.givenTTL == nil && rec.Value != nil {
		rec.TTL = defaultTTLOf(rec.Key, defaultTTL)
	}
	switch {
	case len(rec.Key) == 0:
		return code.New(code.BadRequest, "publish to %s: the key is empty or missing, and the log keeps only the newest "+
			"record of each key: give the record a key", name)
	case rec.ShardKey != nil && shardOfKey(info, rec.ShardKey) != shardOfKey(info, rec.Key):
		return code.New(code.BadRequest, "publish to %s: the shard key would store key %.200q outside its shard, and the log "+
			"keeps only the newest record of each key: leave the shard key out", name, rec.Key)
	}
	return nil
}

// defaultTTLOf returns a key's TTL if its writer has chosen none. A processor's checkpoints must outlive its states.
func defaultTTLOf(key []byte, ofCache time.Duration) time.Duration {
	if batch.IsReserved(key) {
		return 0
	}
	return ofCache
}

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
