// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"margay.dev/wire/code"
)

const (
	defaultLockTTL = 15 * time.Second
	// minLockTTL leaves a renewal 0.9 s between its start and the holder's deadline.
	minLockTTL = 2 * time.Second
)

// LockFence identifies one holding of a lock. It is the generation and the version of the put that
// won the key, and is higher than the fence of each earlier holder of that key. Fences start again
// if the cache is deleted and created again.
type LockFence struct {
	// Generation is compared first, because versions repeat after a restore or a forced promotion.
	Generation uint64
	Version    uint64
}

// Compare returns -1 if f is lower than other, 0 if they are equal, and +1 if f is higher.
func (f LockFence) Compare(other LockFence) int {
	return cmp.Or(cmp.Compare(f.Generation, other.Generation), cmp.Compare(f.Version, other.Version))
}

// String returns the generation and the version as 20 digits each, joined by a hyphen. These
// strings sort in the order of [LockFence.Compare], so a database can compare them as text.
func (f LockFence) String() string { return fmt.Sprintf("%020d-%020d", f.Generation, f.Version) }

// LockOption configures [Cache.WithLock].
type LockOption interface{ applyLock(o *lockOptions) }

type lockOptions struct {
	ttl    time.Duration
	holder string
	noWait bool
}

type lockOption func(o *lockOptions)

func (f lockOption) applyLock(o *lockOptions) { f(o) }

// LockTTL sets how long a crashed holder keeps the lock. The default is 15 s, and the minimum 2 s.
// Below 5 s, a broker's failover can cost the lock.
func LockTTL(d time.Duration) LockOption { return lockOption(func(o *lockOptions) { o.ttl = d }) }

// LockHolder sets the key's value, which [Cache.Get] and [Cache.Watch] show. The default is
// HOST/PID. It is only a label: two holders with the same name still exclude each other.
func LockHolder(name string) LockOption { return lockOption(func(o *lockOptions) { o.holder = name }) }

// NoWait makes [Cache.WithLock] try once, and return [ErrConflict] if the key is held.
func NoWait() LockOption { return lockOption(func(o *lockOptions) { o.noWait = true }) }

// WithLock waits until it holds a key, and calls fn. It renews the key in the background, and
// releases it when fn returns or panics. A leader is a holder whose fn does not return.
//
//	err := c.Cache("locks").WithLock(ctx, "reports", func(ctx context.Context, fence client.LockFence) error {
//		return writeReports(ctx, fence)
//	})
//
// Only the fence makes an effect safe. A process that was paused resumes its work after another has
// taken the lock, so the store that fn writes to must reject a fence lower than one it has seen.
//
// The context of fn ends if ctx does, or if the lock is lost. If no broker responds, it ends before
// the key can expire. After a loss, its cause is [ErrNoLongerOwner], and WithLock returns that error
// joined with the error of fn. Otherwise WithLock returns the error of fn. The end of ctx does not
// release the lock: renewals continue until fn returns. Closing or draining the client loses it.
//
// WithLock waits through outages until ctx ends; see [NoWait]. Waiters are served in no particular
// order. A lock is not reentrant, and two goroutines contend like two processes.
//
// The log must be a cache on disk, with fsync always and ack quorum, which are the defaults.
// Otherwise the error is [ErrBadRequest]. The client needs the grants to write and to watch the key.
func (k *Cache) WithLock(ctx context.Context, key string, fn func(ctx context.Context, fence LockFence) error, opts ...LockOption) error {
	l := &lock{k: k, key: key, lockOptions: lockOptions{ttl: defaultLockTTL, holder: hostAndPID()}}
	for _, o := range opts {
		o.applyLock(&l.lockOptions)
	}
	if err := cmp.Or(checkKey(k.name, key), l.checkTTL()); err != nil {
		return err
	}
	if fn == nil {
		return code.New(code.BadRequest, "%s: the function is nil", l)
	}
	fence, err := l.acquire(ctx)
	if err != nil {
		return err
	}
	return l.hold(ctx, fence, fn)
}

func (l *lock) checkTTL() *Error {
	if l.ttl < minLockTTL {
		return code.New(code.BadRequest, "%s: TTL %v: want at least %v", l, l.ttl, minLockTTL)
	}
	return checkTTL(l.ttl)
}

func hostAndPID() string {
	host, err := os.Hostname()
	if err != nil {
		host = "host"
	}
	return fmt.Sprintf("%s/%d", host, os.Getpid())
}
