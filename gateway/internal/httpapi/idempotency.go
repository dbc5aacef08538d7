// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"

	"margay.dev/client"
)

// Repeatable documents and bounds what makes a write to a cache safe to repeat.
type Repeatable struct {
	Sequenced
	IdempotencyKey string `header:"Idempotency-Key" maxLength:"255" doc:"A repeat within the cache's dedup window changes nothing and returns the first result; values and parameters are not compared"`
}

func (r Repeatable) repeatable() Repeatable { return r }

// idempotencyKey returns the request's Idempotency-Key, or "" if it has none.
func (c *call) idempotencyKey() (string, error) {
	if keys := c.r.Header["Idempotency-Key"]; len(keys) > 1 || slices.Contains(keys, "") {
		return "", badRequest("Idempotency-Key is empty or repeated")
	}
	return c.r.Header.Get("Idempotency-Key"), nil
}

// onceOptions returns the cache to write to, and the options that make the write take effect once if
// the request has an Idempotency-Key. A dedup id covers the verb and the key, so that no other write is
// taken for a repeat.
func onceOptions[Option any](c *call, in Repeatable, verb, key string) (*client.Cache, []Option, error) {
	attempts, err := c.attempts(in.Sequenced)
	switch {
	case err != nil:
		return nil, nil, err
	case len(attempts) > 1:
		return nil, nil, badRequest("a write to a cache takes one sequence")
	case len(attempts) == 1:
		return c.session.external(c.log).Cache(), []Option{any(attempts[0]).(Option)}, nil
	case in.IdempotencyKey == "":
		return c.session.cache(c.log), nil, nil
	}
	id := dedupID(fmt.Appendf(nil, "%s %q %s", verb, in.IdempotencyKey, key))
	return c.session.cache(c.log), []Option{client.DedupID(id).(Option)}, nil
}

// dedupID returns the id for a text that identifies a write. Gateways of all releases must agree on it.
func dedupID(identity []byte) string {
	sum := sha256.Sum256(identity)
	return base64.RawURLEncoding.EncodeToString(sum[:18])
}
