// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/client"
	"margay.dev/wire/control"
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

func commandKeyParameter() *huma.Param {
	return &huma.Param{
		Name: "Idempotency-Key", In: "header", Schema: &huma.Schema{Type: huma.TypeString},
		Description: "A repeat changes nothing and returns the first result; bodies and times are not compared",
	}
}

// withCommandKey makes the handler's commands take effect once if the request has an Idempotency-Key.
func withCommandKey[In any](handle func(context.Context, *call, *In) error) func(context.Context, *call, *In) error {
	return func(ctx context.Context, c *call, in *In) error {
		return handle(control.WithIdempotencyKey(ctx, c.r.Header.Get("Idempotency-Key")), c, in)
	}
}

// onceOptions returns the cache to write to, and the options that make the write take effect once if
// the request has an Idempotency-Key. A dedup id covers the verb and the key, so that no other write is
// taken for a repeat.
func onceOptions[Option any](c *call, in Repeatable, verb, key string) (*client.Cache, []Option, error) {
	attempt, err := c.oneAttempt(in.Sequenced)
	switch {
	case err != nil:
		return nil, nil, err
	case attempt != nil:
		return c.session.external(c.log).Cache(), []Option{any(*attempt).(Option)}, nil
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
