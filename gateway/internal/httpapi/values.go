// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"margay.dev/client"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// KeyInPath names a key at the end of the path.
type KeyInPath struct {
	LogPath
	Conditional
	Key string `path:"key" doc:"The key, percent-encoded; slashes need no encoding"`
}

// KeyInQuery names a key in the query, where no browser or proxy normalizes dots and slashes.
type KeyInQuery struct {
	LogPath
	Conditional
	Key string `query:"key" required:"true" doc:"The key"`
}

// Lifetime is the TTL of a put.
type Lifetime struct {
	TTL string `query:"ttl" doc:"A duration such as 30s, the RFC 3339 time of expiry, or none; the default is the cache's TTL"`
}

type putInPath struct {
	KeyInPath
	Lifetime
	Repeatable
}

type deleteInPath struct {
	KeyInPath
	Repeatable
}

type putInQuery struct {
	KeyInQuery
	Lifetime
	Repeatable
}

type deleteInQuery struct {
	KeyInQuery
	Repeatable
}

func (k KeyInPath) key() string  { return k.Key }
func (k KeyInQuery) key() string { return k.Key }

func (l Lifetime) options() ([]client.PutOption, error) {
	if l.TTL == "" {
		return nil, nil
	}
	if expires, err := time.Parse(time.RFC3339, l.TTL); err == nil {
		left := time.Until(expires) // a record stores only a duration
		if left <= 0 {
			return nil, badRequest("ttl %.40q: that time has passed", l.TTL)
		}
		return []client.PutOption{client.TTL(left)}, nil
	}
	ttl, err := parseTTL(l.TTL)
	return []client.PutOption{lifeOption(ttl)}, err
}

// parseTTL returns 0 for "none".
func parseTTL(text string) (time.Duration, error) {
	if strings.EqualFold(text, "none") {
		return 0, nil
	}
	ttl, err := control.ParseDuration(text)
	if err != nil || ttl <= 0 {
		return 0, badRequest("ttl %.40q: want a positive duration such as 30s, or none", text)
	}
	return ttl, nil
}

func lifeOption(ttl time.Duration) client.LifeOption {
	if ttl == 0 {
		return client.NoTTL()
	}
	return client.TTL(ttl)
}

type keyInput interface{ key() string }

type writeInput interface {
	keyInput
	repeatable() Repeatable
}

type putInput interface {
	writeInput
	options() ([]client.PutOption, error)
}

func (g *Gateway) registerValues() {
	registerValue[KeyInPath, deleteInPath, putInPath](g, "value", "/caches/{name}/keys/{key}")
	registerValue[KeyInQuery, deleteInQuery, putInQuery](g, "value-by-query", "/caches/{name}/key")
	g.registerCounters()
	g.registerManyValues()
}

func registerValue[K keyInput, D writeInput, P putInput](g *Gateway, id, path string) {
	register(g, operation{
		id: "get-" + id, route: "GET " + path, tag: "values", needs: token.Read, summary: "Get a key's value",
		description: "ETag identifies the value, Margay-Version is its version, and Margay-Expires the end of the TTL. " +
			"A 404 has Margay-Version 0 if the cache exists.",
		returns: bodies{binaryType: rawBytes()},
	}, getValue[K])
	register(g, operation{
		id: "put-" + id, route: "PUT " + path, tag: "values", needs: token.Write, summary: "Set a key's value",
		description: "The body is the value. ETag identifies it, and Margay-Version is its version.", takes: bodies{binaryType: rawBytes()},
	}, putValue[P])
	register(g, operation{
		id: "delete-" + id, route: "DELETE " + path, tag: "values", needs: token.Write, summary: "Delete a key",
		description: "Without a condition, deleting a missing key succeeds.",
	}, deleteValue[D])
}

func getValue[K keyInput](ctx context.Context, c *call, in *K) error {
	if c.live() {
		return withStatus(http.StatusNotAcceptable, badRequest("to watch a key, use /caches/NAME/keys?key=KEY"))
	}
	cond, err := parseConditions(c.r.Header)
	if err != nil {
		return err
	}
	var e client.Entry
	id, err := inOneCache(ctx, c.session.cache(c.log), func(batch.LogID) (repeatable bool, err error) {
		e, err = c.session.cache(c.log).Get(ctx, (*in).key())
		return err == nil, c.explainMiss(err)
	})
	if err != nil {
		return err
	}
	h, cond := c.w.Header(), cond.in(id)
	c.setVersion(id, e.Version)
	if !e.Expires.IsZero() {
		h.Set("Margay-Expires", e.Expires.UTC().Format(time.RFC3339Nano))
	}
	switch {
	case !cond.matches(e.Version):
		return preconditionFailed(e.Version)
	case !cond.holds(e.Version):
		c.writeHeader(http.StatusNotModified)
	default:
		h.Set("Content-Disposition", "attachment")
		c.respond(http.StatusOK, binaryType, e.Value)
	}
	return nil
}

// explainMiss sets the header that tells a missing key from a missing cache. err is from a get or a touch.
func (c *call) explainMiss(err error) error {
	if errors.Is(err, code.NotFound) {
		c.setBareVersion(0)
	}
	return missingCacheAs404(err)
}

// missingCacheAs404 gives [client.ErrNoCache] the code that every route has for a missing log.
func missingCacheAs404(err error) error {
	if !errors.Is(err, client.ErrNoCache) {
		return err
	}
	return code.New(code.NotFound, "%w", client.ErrNoCache).WithClass(code.From(err).Class)
}

func putValue[P putInput](ctx context.Context, c *call, in *P) error {
	life, err := (*in).options()
	if err != nil {
		return err
	}
	k, once, err := onceOptions[client.PutOption](c, (*in).repeatable(), "put", (*in).key())
	if err != nil {
		return err
	}
	return writeValue(ctx, c, k, once, func(opts ...client.PutOption) (uint64, error) {
		return k.Put(ctx, (*in).key(), c.body, slices.Concat(opts, life)...)
	})
}

func deleteValue[K writeInput](ctx context.Context, c *call, in *K) error {
	k, once, err := onceOptions[client.DeleteOption](c, (*in).repeatable(), "delete", (*in).key())
	if err != nil {
		return err
	}
	return writeValue(ctx, c, k, once, func(opts ...client.DeleteOption) (uint64, error) {
		version, err := k.Delete(ctx, (*in).key(), opts...)
		return version, missingCacheAs404(err)
	})
}

// writeValue performs a put or a delete under the request's conditions, and responds. once is from
// [onceOptions].
func writeValue[Option any](
	ctx context.Context, c *call, k *client.Cache, once []Option, write func(...Option) (uint64, error),
) error {
	cond, err := parseConditions(c.r.Header)
	if err != nil {
		return err
	}
	id, version, err := writeInOneCache(ctx, k, cond, once, write)
	if version != 0 {
		c.setVersion(id, version)
	}
	if err == nil {
		c.writeHeader(http.StatusNoContent)
	}
	return err
}

// writeInOneCache returns the new or the offending version, and the cache that it belongs to. Each write
// is bound to the cache for which the conditions were evaluated.
func writeInOneCache[Option any](
	ctx context.Context, k *client.Cache, cond conditions, once []Option, write func(...Option) (uint64, error),
) (id batch.LogID, version uint64, err error) {
	id, err = inOneCache(ctx, k, func(id batch.LogID) (repeatable bool, err error) {
		bound := client.IfCacheID(id).(Option)
		if cond.match == nil && cond.noneMatch == nil {
			version, err = write(append([]Option{bound}, once...)...)
		} else {
			unfenced, fenceCopies := withoutFenceCopies(once)
			version, err = cond.in(id).apply(fenceCopies, func(expected uint64, final bool) (uint64, error) {
				opts := []Option{bound, client.IfVersion(expected).(Option)}
				if final {
					return write(append(opts, once...)...)
				}
				return write(append(opts, unfenced...)...)
			})
		}
		gone := errors.Is(err, code.Deleted) || errors.Is(err, code.NotFound)
		return gone && code.From(err).Class != code.ClassUnknown, err
	})
	return id, version, err
}

// inOneCache calls op with the cache's id, and returns the id of the last call. If op is repeatable and
// the cache was recreated meanwhile, it calls op again.
func inOneCache(ctx context.Context, k *client.Cache, op func(batch.LogID) (repeatable bool, err error)) (batch.LogID, error) {
	id, err := k.ID(ctx)
	if err != nil {
		return id, err
	}
	for {
		repeatable, err := op(id)
		if !repeatable {
			return id, err
		}
		now, lookupErr := k.ID(ctx)
		if lookupErr != nil || now == id {
			return id, err
		}
		id = now
	}
}

func (c *call) setVersion(id batch.LogID, version uint64) {
	c.w.Header().Set("ETag", etag(id, version))
	c.setBareVersion(version)
}

func (c *call) setBareVersion(version uint64) {
	c.w.Header().Set("Margay-Version", strconv.FormatUint(version, 10))
}
