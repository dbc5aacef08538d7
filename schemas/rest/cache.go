// SPDX-License-Identifier: Apache-2.0

package rest

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"margay.dev/schemas"
	"margay.dev/wire/code"
)

const (
	// schemaLife is how long a schema is cached. An id changes its meaning only if the registry is replaced.
	schemaLife = 10 * time.Minute
	// failureLife is how long a missing or invalid schema is not asked for again.
	failureLife = 5 * time.Second
	// outageTimeouts is how many of the client's timeouts pass before a registry that did not respond is
	// asked again. Otherwise each record would wait for one.
	outageTimeouts = 2
	// entryOverhead is the bytes that an entry costs without its schema or message.
	entryOverhead = 256
)

// Cache decodes records, and keeps the schemas that it fetches for that. All its callers must use one
// registry. It is safe for concurrent use.
//
// Each namespace of a built-in registry has its own entries. A hit does not check the client's credential.
type Cache struct {
	mu      sync.Mutex
	free    int // bytes
	entries map[cacheKey]*list.Element
	recent  list.List // of *entry, most recently used first
	outages map[string]*entry
}

type cacheKey struct {
	scope   string
	id      schemas.ID
	subject string // selects the context of an external registry; may be empty
}

// entry is the result of a lookup. It never changes.
type entry struct {
	key     cacheKey
	schema  *schemas.Schema // nil if err is set
	err     error
	expires time.Time
	size    int
}

// NewCache returns a cache of about the given number of bytes. It always keeps the newest schema.
func NewCache(bytes int) *Cache {
	return &Cache{free: bytes, entries: map[cacheKey]*list.Element{}, outages: map[string]*entry{}}
}

// Decode appends a key or a value to dst as one line of JSON, and returns its schema's id. header is the
// record's [schemas.KeyHeader] or [schemas.ValueHeader], or nil. If the data names no schema, the error is
// [schemas.ErrNoID].
func (c *Cache) Decode(ctx context.Context, registry *Client, dst, data, header []byte) ([]byte, schemas.ID, error) {
	return c.DecodeFor(ctx, registry, "", dst, data, header)
}

// DecodeFor is like [Cache.Decode] for a record whose subject is probably the given one, such as TOPIC-value. A
// registry with contexts needs that to find the right schema.
func (c *Cache) DecodeFor(ctx context.Context, registry *Client, subject string, dst, data, header []byte) ([]byte, schemas.ID, error) {
	frame, err := schemas.Unframe(data, header)
	if err != nil {
		return dst, schemas.ID{}, err
	}
	if registry.cfg.Builtin || frame.ID.IsGUID() { // the id has one meaning, so all subjects share its entry
		subject = ""
	}
	key := cacheKey{registry.scope, frame.ID, subject}
	e := c.find(key)
	if e == nil {
		e = c.fetch(ctx, registry, key)
	}
	err = e.err
	if err == nil {
		dst, err = e.schema.Decode(dst, frame)
	}
	if err != nil {
		return dst, frame.ID, fmt.Errorf("schema %v: %w", frame.ID, briefError{err})
	}
	return dst, frame.ID, nil
}

// briefError leaves an error's code and remedy out of its text, which is shown next to a record.
type briefError struct{ cause error }

func (w briefError) Error() string {
	return code.New(code.From(w.cause).Code, "%w", w.cause).Message
}

func (w briefError) Unwrap() error { return w.cause }

func (c *Cache) find(key cacheKey) *entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	var expired *entry
	if element := c.entries[key]; element != nil {
		c.recent.MoveToFront(element)
		expired = element.Value.(*entry)
		if now.Before(expired.expires) {
			return expired
		}
	}
	outage := c.outages[key.scope]
	if outage == nil || !now.Before(outage.expires) {
		return nil
	}
	if expired != nil && expired.schema != nil { // it is better than none
		return expired
	}
	return outage
}

func (c *Cache) fetch(ctx context.Context, registry *Client, key cacheKey) *entry {
	if e := registry.refusal.Load(); e != nil && time.Now().Before(e.expires) {
		return e
	}
	e := &entry{key: key}
	v, err := registry.ByIDFor(ctx, key.id, key.subject)
	if err == nil {
		e.schema, err = registry.Parse(ctx, v)
	}
	e.err = err
	refused := errors.Is(err, code.Unauthenticated) || errors.Is(err, code.PermissionDenied)
	switch {
	case err == nil:
		e.size, e.expires = e.schema.Size(), time.Now().Add(schemaLife)
	case ctx.Err() != nil: // only this caller is affected
		return e
	case refused && registry.cfg.Builtin:
		// Other callers have other credentials. This one must not repeat its login for each record.
		e.expires = time.Now().Add(failureLife)
		registry.refusal.Store(e)
		return e
	case refused, errors.Is(err, code.Unavailable):
		e.expires = time.Now().Add(outageTimeouts * registry.cfg.Timeout)
		c.noteOutage(e)
		if stale := c.find(key); stale != nil {
			return stale
		}
		return e
	default:
		e.size, e.expires = len(err.Error()), time.Now().Add(failureLife)
	}
	e.size += entryOverhead + len(key.subject)
	c.add(e)
	return e
}

func (c *Cache) noteOutage(e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for scope, earlier := range c.outages {
		if !now.Before(earlier.expires) {
			delete(c.outages, scope)
		}
	}
	c.outages[e.key.scope] = e
}

func (c *Cache) add(e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.entries[e.key]; old != nil {
		c.remove(old)
	}
	for c.free < e.size && c.recent.Len() > 0 {
		c.remove(c.recent.Back())
	}
	c.entries[e.key] = c.recent.PushFront(e)
	c.free -= e.size
}

func (c *Cache) remove(element *list.Element) {
	e := c.recent.Remove(element).(*entry)
	delete(c.entries, e.key)
	c.free += e.size
}
