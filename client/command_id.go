// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"

	"margay.dev/wire/control"
)

// commandKey returns the key of [control.WithIdempotencyKey], or else a random one.
func commandKey(ctx context.Context) string {
	if key := control.IdempotencyKey(ctx); key != "" {
		return key
	}
	return rand.Text()
}

// commandID returns the id by which a shard recognizes the retries of a command. It covers the target, so
// that one key serves all commands of a call. Gateways of all releases must agree on it.
func commandID(key, kind string, op uint8, name string, offsets []uint64) [16]byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %s %d %q %d", key, kind, op, name, offsets))
	return [16]byte(sum[:])
}
