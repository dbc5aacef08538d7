// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"strconv"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

var errNoSum = errors.New("the increment was applied, but the broker did not return the sum")

// Add atomically adds delta, which may be negative, to the number stored at key, and returns the
// sum and its version. A missing key counts as 0. A retried increment counts once. If the value is
// not a decimal integer or the sum overflows int64, Add returns [ErrNotANumber] and changes
// nothing.
//
// If the response is lost and compaction removes the record before the retry arrives, the increment
// counts, but Add returns its version with an error of class [Unknown] instead of the sum.
//
//	n, _, err := calls.Add(ctx, user, 1, client.InitialTTL(time.Minute))
//	if n > 100 { ... }
//
// With [InitialTTL], only an increment that creates the key sets its lifetime. With [TTL], or if the
// cache has a default TTL, each increment restarts the lifetime. Otherwise, and with [NoTTL], an existing
// key keeps its expiry time, and a new key never expires.
func (k *Cache) Add(ctx context.Context, key string, delta int64, opts ...AddOption) (sum int64, version uint64, err error) {
	var o putOptions
	for _, opt := range opts {
		opt.applyAdd(&o)
	}
	o.derive = wire.OpAdd
	if o.lives == livesInitial {
		o.derive = wire.OpAddInitialTTL
	}
	ack, sum, err := k.derive(ctx, &Record{Key: []byte(key), Value: strconv.AppendInt(nil, delta, 10), options: o.recordOptions}, &o)
	switch {
	case errors.Is(err, errNoSum):
		return 0, ack.Version(), err
	case err != nil:
		return 0, 0, err
	}
	return sum, ack.Version(), nil
}

// Touch makes a key expire after ttl from now and returns its new version. If the key does not
// exist, it returns [ErrNotFound].
func (k *Cache) Touch(ctx context.Context, key string, ttl time.Duration) (version uint64, err error) {
	return k.touch(ctx, key, putOptions{lives: livesGiven, ttl: ttl})
}

// Persist is like [Cache.Touch] but removes the key's TTL.
func (k *Cache) Persist(ctx context.Context, key string) (version uint64, err error) {
	return k.touch(ctx, key, putOptions{lives: livesForEver})
}

func (k *Cache) touch(ctx context.Context, key string, o putOptions) (uint64, error) {
	o.derive = wire.OpTouch
	ack, _, err := k.derive(ctx, &Record{Key: []byte(key), options: o.recordOptions}, &o)
	if e := code.From(err); e != nil && e.Code == code.TooLarge {
		// The client does not know the sizes of the values, so a shared batch may overflow. Retry
		// alone.
		o.apart = true
		ack, _, err = k.derive(ctx, &Record{Key: []byte(key), options: o.recordOptions}, &o)
	}
	if err != nil {
		return 0, err
	}
	return ack.Version(), nil
}

// derive publishes a record whose value the leader computes. For an increment it also returns the
// sum.
func (k *Cache) derive(ctx context.Context, rec *Record, o *putOptions) (Ack, int64, error) {
	var f Future
	ack, err := byName(ctx, k.pub, func() (Ack, error) {
		f = k.write(ctx, rec, o)
		return f.Wait(ctx)
	})
	if err != nil || !o.derive.Adds() {
		return ack, 0, err
	}
	sum, ok := f.f.sum(f.index)
	if !ok {
		return ack, 0, code.New(code.OutcomeUnknown, "add to key %.100q: %w", rec.Key, errNoSum)
	}
	return ack, sum, nil
}
