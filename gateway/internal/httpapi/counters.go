// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"net/http"

	"margay.dev/client"
	"margay.dev/wire/token"
)

// These operations take the key in the query, because a key in the path extends to the path's end.

type incrementInput struct {
	LogPath
	Repeatable
	Key   string `query:"key" required:"true" doc:"The key"`
	Delta int64  `query:"delta" default:"1" doc:"The amount to add; it may be negative"`
	TTL   string `query:"ttl" doc:"A duration that restarts the key's lifetime, or none to keep its expiry; the default is the cache's TTL"`

	InitialTTL string `query:"initial_ttl" doc:"Instead of ttl: a duration that applies only if this increment creates the key"`
}

type touchInput struct {
	LogPath
	Sequenced
	IdempotencyKey string `header:"Idempotency-Key" doc:"With sequence: the producer's secret"`
	Key            string `query:"key" required:"true" doc:"The key"`
	TTL            string `query:"ttl" required:"true" doc:"A duration from now, such as 30m, or none to remove the expiry"`
}

type counter struct {
	Value   int64  `json:"value" doc:"The sum"`
	Version uint64 `json:"version"`
}

func (g *Gateway) registerCounters() {
	register(g, operation{
		id: "increment-value", route: "POST /caches/{name}/increment", tag: "values", needs: token.Write,
		summary: "Add to a key's number atomically", returns: bodies{jsonType: counter{}},
		description: "A missing key counts as 0. The result reveals the value, so read is needed too. " +
			"Without an Idempotency-Key, repeating a request whose outcome is unknown may add twice.",
	}, increment)
	register(g, operation{
		id: "touch-value", route: "POST /caches/{name}/touch", tag: "values", needs: token.Write,
		summary: "Change a key's TTL and keep its value", description: "The key gets a new version and ETag.",
	}, touch)
}

func increment(ctx context.Context, c *call, in *incrementInput) error {
	k, opts, err := onceOptions[client.AddOption](c, in.Repeatable, "increment", in.Key)
	if err != nil {
		return err
	}
	lifetime, err := in.lifetime()
	if err != nil {
		return err
	}
	if lifetime != nil {
		opts = append(opts, lifetime)
	}
	var result counter
	err = deriveValue(ctx, c, k, func() (_ uint64, err error) {
		result.Value, result.Version, err = k.Add(ctx, in.Key, in.Delta, opts...)
		return result.Version, err
	})
	if err != nil && result.Version != 0 {
		// The increment was applied, but its sum is lost. A 5xx status would invite more repeats.
		return withStatus(http.StatusGone, err)
	}
	if err != nil {
		return err
	}
	return c.ok(result)
}

// lifetime returns the option for ttl or initial_ttl, or nil if the cache's TTL applies.
func (in *incrementInput) lifetime() (client.AddOption, error) {
	switch {
	case in.TTL != "" && in.InitialTTL != "":
		return nil, badRequest("ttl restarts the key's lifetime, and initial_ttl keeps it: use only one")
	case in.TTL != "":
		ttl, err := parseTTL(in.TTL)
		return lifeOption(ttl), err
	case in.InitialTTL != "":
		ttl, err := parseTTL(in.InitialTTL)
		if err != nil || ttl == 0 {
			return nil, badRequest("initial_ttl %.40q: want a positive duration, such as 1m", in.InitialTTL)
		}
		return client.InitialTTL(ttl), nil
	}
	return nil, nil
}

func touch(ctx context.Context, c *call, in *touchInput) error {
	ttl, err := parseTTL(in.TTL)
	if err != nil {
		return err
	}
	attempt, err := c.oneAttempt(in.Sequenced)
	if err != nil {
		return err
	}
	k := c.session.cache(c.log)
	if attempt != nil {
		k = c.session.external(c.log).Cache()
	}
	err = deriveValue(ctx, c, k, func() (version uint64, err error) {
		switch {
		case attempt != nil:
			version, err = c.session.external(c.log).Touch(ctx, *attempt, in.Key, ttl)
		case ttl == 0:
			version, err = k.Persist(ctx, in.Key)
		default:
			version, err = k.Touch(ctx, in.Key, ttl)
		}
		return version, c.explainMiss(err)
	})
	if err == nil {
		c.writeHeader(http.StatusNoContent)
	}
	return err
}

// deriveValue performs a write whose value the broker computes, and sets the version's headers. If the
// cache was recreated meanwhile, the version's cache is unknown and there is no ETag.
func deriveValue(ctx context.Context, c *call, k *client.Cache, write func() (version uint64, err error)) error {
	if c.hasConditions() {
		return badRequest("this operation takes no conditions: use PUT with If-Match")
	}
	before, err := k.ID(ctx)
	if err != nil {
		return err
	}
	version, err := write()
	if err != nil {
		return err
	}
	if after, err := k.ID(ctx); err == nil && after == before {
		c.w.Header().Set("ETag", etag(after, version))
	}
	c.setBareVersion(version)
	return nil
}
