// SPDX-License-Identifier: Apache-2.0

package control

import "context"

type idempotencyKey struct{}

// WithIdempotencyKey returns a context in which changes of consumer groups and schedules take effect once.
// If a change is repeated with the same key and target, by any process, it returns its first result. Shards
// remember a key for an hour, or for at least a minute if they are busy. An empty key removes the key.
func WithIdempotencyKey(ctx context.Context, key string) context.Context {
	return context.WithValue(ctx, idempotencyKey{}, key)
}

// IdempotencyKey returns the key of [WithIdempotencyKey], or "".
func IdempotencyKey(ctx context.Context) string {
	key, _ := ctx.Value(idempotencyKey{}).(string)
	return key
}
