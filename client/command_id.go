// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"

	"margay.dev/wire/control"
)

// commandID returns the id by which a shard recognizes the retries of a command. It is random, unless ctx
// has a key from [control.WithIdempotencyKey]. The id then covers the key and the target, so that one key
// serves all commands of a call. Gateways of all releases must agree on it.
func commandID(ctx context.Context, kind string, op uint8, name string, offsets []uint64) (id [16]byte) {
	key := control.IdempotencyKey(ctx)
	if key == "" {
		_, _ = rand.Read(id[:]) // never fails
		return id
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %s %d %q %d", key, kind, op, name, offsets))
	return [16]byte(sum[:])
}
