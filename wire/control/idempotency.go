// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"context"
	"crypto/rand"
	"net/http"
)

type idempotencyKey struct{}

// WithIdempotencyKey returns a context in which changes of consumer groups and schedules, and deletions of
// cursors, take effect once. If a change is repeated with the same key and target, by any process, it returns
// its first result. Shards remember a key for an hour, or for at least a minute if they are busy. An empty key
// removes the key. Over REST, a key must be valid as a header's value.
func WithIdempotencyKey(ctx context.Context, key string) context.Context {
	return context.WithValue(ctx, idempotencyKey{}, key)
}

// IdempotencyKey returns the key of [WithIdempotencyKey], or "".
func IdempotencyKey(ctx context.Context) string {
	key, _ := ctx.Value(idempotencyKey{}).(string)
	return key
}

type commandKey struct{}

// asCommand returns the context for a request that shards recognize by its key. Without the caller's, it has
// a random one, so that a proxy's copy of the request is a repeat.
func asCommand(ctx context.Context) context.Context {
	return context.WithValue(ctx, commandKey{}, cmp.Or(IdempotencyKey(ctx), rand.Text()))
}

// setCommandKey adds the key of [asCommand], if there is one.
func setCommandKey(ctx context.Context, h http.Header) {
	if key, ok := ctx.Value(commandKey{}).(string); ok {
		// With the canonical spelling, net/http would itself repeat the request after a lost response.
		h["idempotency-key"] = []string{key}
	}
}
