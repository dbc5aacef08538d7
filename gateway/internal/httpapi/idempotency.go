// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"

	"margay.dev/client"
)

// Repeatable documents and bounds the header that [dedupOptions] reads.
type Repeatable struct {
	IdempotencyKey string `header:"Idempotency-Key" maxLength:"255" doc:"A repeat within the cache's dedup window changes nothing and returns the first result; values and parameters are not compared"`
}

// idempotencyKey returns the request's Idempotency-Key, or "" if it has none.
func (c *call) idempotencyKey() (string, error) {
	if keys := c.r.Header["Idempotency-Key"]; len(keys) > 1 || slices.Contains(keys, "") {
		return "", badRequest("Idempotency-Key is empty or repeated")
	}
	return c.r.Header.Get("Idempotency-Key"), nil
}

// dedupOptions returns the options that make a write to a cache take effect once, if the request has
// an Idempotency-Key. The id covers the verb and the key, so that no other write is taken for a repeat.
func dedupOptions[Option any](c *call, verb, key string) ([]Option, error) {
	idempotencyKey, err := c.idempotencyKey()
	if idempotencyKey == "" {
		return nil, err
	}
	id := dedupID(fmt.Appendf(nil, "%s %q %s", verb, idempotencyKey, key))
	return []Option{client.DedupID(id).(Option)}, nil
}

// dedupID returns the id for a text that identifies a write. Gateways of all releases must agree on it.
func dedupID(identity []byte) string {
	sum := sha256.Sum256(identity)
	return base64.RawURLEncoding.EncodeToString(sum[:18])
}
