// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// cache imitates the shards of the groups' cache.
type cache struct {
	mu         sync.Mutex
	keys       map[string]wire.Entry
	next       uint64 // offset
	generation uint64
	batches    int
	deposed    bool // the lease has lapsed
	// hold, if it is not nil, delays the publishes that arrive until it is closed.
	hold chan struct{}
	// late, if it is not nil, makes the next publish time out, and receives it.
	late chan *wire.Publish
}

func (c *cache) change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *cache) call(ctx context.Context, shard uint32, request, response wire.Frame) error {
	var hold chan struct{}
	c.change(func() { hold = c.hold })
	if request.Type() == wire.TypePublish && hold != nil {
		select {
		case <-hold:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.deposed {
		return code.New(code.Unavailable, "no lease")
	}
	prefix := fmt.Sprint(shard)
	switch r := request.(type) {
	case *wire.Get:
		*response.(*wire.Got) = wire.Got{Generation: c.generation, Entries: []wire.Entry{c.keys[prefix+string(r.Keys[0])]}}
	case *wire.List:
		page := response.(*wire.Listed)
		for _, key := range slices.Sorted(maps.Keys(c.keys)) {
			if strings.HasPrefix(key, prefix+r.Filter.Value) && key > prefix+r.After {
				if page.More = len(page.Entries) == int(r.Limit); page.More {
					break
				}
				page.Entries, page.Next = append(page.Entries, c.keys[key]), key[len(prefix):]
			}
		}
	case *wire.Publish:
		if c.late != nil {
			c.late <- r
			c.late = nil
			return code.New(code.OutcomeUnknown, "timed out")
		}
		return c.publish(prefix, r, response.(*wire.Published))
	}
	return nil
}

func (c *cache) publish(prefix string, p *wire.Publish, out *wire.Published) error {
	var records []batch.Record
	for reader := p.Batch.Records(); len(records) < p.Batch.Count(); {
		var r batch.Record
		if _, err := reader.Next(&r); err != nil {
			return err
		}
		records = append(records, r.Clone())
	}
	for _, want := range p.Conditions {
		if e := c.keys[prefix+string(records[want.Record].Key)]; e.Version() != want.Version || e.Generation != want.Generation {
			return code.New(code.Conflict, "the key has changed")
		}
	}
	*out = wire.Published{BaseOffset: c.next, Generation: c.generation}
	c.batches++
	for _, r := range records {
		key := prefix + string(r.Key)
		c.keys[key] = wire.Entry{Kind: wire.EntryValue, Key: r.Key, Value: bytes.Clone(r.Value), Offset: c.next, Generation: c.generation}
		if c.next++; r.Value == nil {
			delete(c.keys, key)
		}
	}
	return nil
}
