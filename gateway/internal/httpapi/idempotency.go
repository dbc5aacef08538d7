// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Repeatable documents and bounds what makes a write to a cache safe to repeat.
type Repeatable struct {
	Sequenced
	IdempotencyKey string `header:"Idempotency-Key" maxLength:"255" doc:"A repeat within the cache's dedup window changes nothing and returns the first result; values and parameters are not compared"`
	DedupKey       string `query:"dedup_key" maxLength:"255" doc:"With sequence: has the effect that the same Idempotency-Key has without one"`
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
	deduplicated := func(idempotencyKey string) Option {
		return client.DedupID(dedupID(fmt.Appendf(nil, "%s %q %s", verb, idempotencyKey, key))).(Option)
	}
	attempt, err := c.oneAttempt(in.Sequenced)
	switch {
	case err != nil:
		return nil, nil, err
	case attempt != nil && in.DedupKey != "":
		return c.session.external(c.log).Cache(), []Option{any(*attempt).(Option), deduplicated(in.DedupKey)}, nil
	case attempt != nil:
		return c.session.external(c.log).Cache(), []Option{any(*attempt).(Option)}, nil
	case in.DedupKey != "":
		return nil, nil, badRequest("dedup_key requires a sequence: without one, use the header Idempotency-Key")
	case in.IdempotencyKey == "":
		return c.session.cache(c.log), nil, nil
	}
	return c.session.cache(c.log), []Option{deduplicated(in.IdempotencyKey)}, nil
}

// withoutFenceCopies returns options with which the write may be repeated after a refusal. It reports whether
// they differ from the given ones.
func withoutFenceCopies[Option any](once []Option) (repeatable []Option, differ bool) {
	for i, option := range once {
		if a, ok := any(option).(client.Attempt); ok && a.FenceCopies {
			a.FenceCopies = false
			repeatable = slices.Clone(once)
			repeatable[i] = any(a).(Option)
			return repeatable, true
		}
	}
	return once, false
}

// dedupID returns the id for a text that identifies a write. Gateways of all releases must agree on it.
func dedupID(identity []byte) string {
	sum := sha256.Sum256(identity)
	return base64.RawURLEncoding.EncodeToString(sum[:18])
}

const sentHeader = control.SentHeader

// checkAge is like [control.CheckAge], with the status for an expired request. A request's life plus
// [requestTimeout] must stay below the minute for which a busy shard remembers a command.
func checkAge(h http.Header, now time.Time) error {
	switch err := control.CheckAge(h, now); {
	case err == nil:
		return nil
	case err.Code == code.Timeout:
		return withStatus(http.StatusRequestTimeout, err)
	default:
		return err
	}
}
