// SPDX-License-Identifier: Apache-2.0

package api

import (
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/simplelru"
	"golang.org/x/time/rate"
)

// Each address has loginBurst failed logins, and regains one every loginRefill. Keys cannot be
// guessed, so this protects the log and the CPU.
const (
	loginBurst     = 20
	loginRefill    = 3 * time.Second
	loginAddresses = 4096
)

// limiter counts failures per address, for at most loginAddresses addresses. Beyond that, it forgets the
// address whose latest failure is the oldest. It is safe for concurrent use.
type limiter struct {
	mu      sync.Mutex
	buckets *simplelru.LRU // address to *rate.Limiter, with one token for each failure that remains
}

func newLimiter() *limiter {
	buckets, _ := simplelru.NewLRU(loginAddresses, nil) // fails only for a size below one
	return &limiter{buckets: buckets}
}

// bucket returns the address's bucket, or a full one that is not stored. The caller holds l.mu.
func (l *limiter) bucket(address string) *rate.Limiter {
	if bucket, ok := l.buckets.Peek(address); ok {
		return bucket.(*rate.Limiter)
	}
	return rate.NewLimiter(rate.Every(loginRefill), loginBurst)
}

// wait returns how long the address must wait before its next login, or 0.
func (l *limiter) wait(address string, now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return untilToken(l.bucket(address), now)
}

// take counts an attempt as failed, unless the address must wait. It returns that wait, or 0.
func (l *limiter) take(address string, now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	bucket := l.bucket(address)
	if !bucket.AllowN(now, 1) {
		return untilToken(bucket, now)
	}
	l.buckets.Add(address, bucket)
	return 0
}

// refund undoes [limiter.take] for an attempt that succeeded.
func (l *limiter) refund(address string, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bucket(address).AllowN(now, -1) // a [rate.Reservation] cannot be cancelled after its time
}

// untilToken returns how long it takes until the bucket has a whole token.
func untilToken(bucket *rate.Limiter, now time.Time) time.Duration {
	missing := max(0, 1-bucket.TokensAt(now))
	return time.Duration(missing * float64(loginRefill))
}
