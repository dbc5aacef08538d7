// SPDX-License-Identifier: Apache-2.0

package groupstore

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"margay.dev/kafka/internal/consumergroup"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// pageKeys is the number of keys that one List request asks for.
const pageKeys = 1000

// Store accesses the cache. It holds no state, and is safe for concurrent use if Call is.
type Store struct {
	Log batch.LogID
	// Call sends a request to the leader of a shard and parses its response.
	Call func(ctx context.Context, shard uint32, request, response wire.Frame) error
	// Limits are the brokers' limits on batches. The zero value selects their defaults.
	Limits batch.Limits
}

// Fence is one version of a fence key. The zero value means that the group does not exist.
type Fence struct{ Version, Generation uint64 }

// Head is the current state of a group's fence key.
type Head struct {
	Fence   Fence
	Summary Summary
	// Leader is the generation of the shard's leader, which held its lease after the read.
	Leader uint64
}

// Head reads a group's fence key.
func (s Store) Head(ctx context.Context, n Name) (Head, error) {
	var got wire.Got
	if err := s.Call(ctx, n.Shard(), &wire.Get{Log: s.Log, Shard: n.Shard(), Keys: [][]byte{[]byte(fencePrefix + n.path())}}, &got); err != nil {
		return Head{}, err
	}
	h, e := Head{Leader: got.Generation}, &got.Entries[0]
	if e.Kind == wire.EntryNone {
		return h, nil
	}
	h.Fence = Fence{e.Version(), e.Generation}
	return h, decode(e, &h.Summary)
}

func decode(e *wire.Entry, value any) error {
	if err := json.Unmarshal(e.Value, value); err != nil {
		return fmt.Errorf("read key %q of the Kafka groups: %w", e.Key, err)
	}
	return nil
}

func decodeMembership(e *wire.Entry, m *Membership) error {
	err := decode(e, m)
	*m = consumergroup.FromFormat3(*m)
	return err
}

// Load reads a group's other keys. They are consistent if the fence is the same before and after.
func (s Store) Load(ctx context.Context, n Name) (m Membership, offsets map[Partition]Offset, err error) {
	var got wire.Got
	err = s.Call(ctx, n.Shard(), &wire.Get{Log: s.Log, Shard: n.Shard(), Keys: [][]byte{[]byte(membershipPrefix + n.path())}}, &got)
	if err == nil && got.Entries[0].Kind != wire.EntryNone {
		err = decodeMembership(&got.Entries[0], &m)
	}
	if err != nil {
		return m, nil, err
	}
	offsets = map[Partition]Offset{}
	prefix := offsetPrefix + n.path() + "/"
	err = s.scan(ctx, n.Shard(), prefix, func(e *wire.Entry) error {
		return decodeOffset(e, strings.TrimPrefix(string(e.Key), prefix), offsets)
	})
	return m, offsets, err
}

// decodeOffset adds an entry to offsets. partition is the end of its key.
func decodeOffset(e *wire.Entry, partition string, offsets map[Partition]Offset) error {
	p, err := parsePartition(partition)
	if err != nil {
		return err
	}
	var o Offset
	if err := decode(e, &o); err != nil {
		return err
	}
	offsets[p] = o
	return nil
}

func (s Store) scan(ctx context.Context, shard uint32, prefix string, visit func(*wire.Entry) error) error {
	request := wire.List{Log: s.Log, Shard: shard, Filter: wire.Filter{Kind: wire.FilterPrefix, Value: prefix}, Limit: pageKeys}
	for {
		var page wire.Listed
		if err := s.Call(ctx, shard, &request, &page); err != nil {
			return err
		}
		for i := range page.Entries {
			if err := visit(&page.Entries[i]); err != nil {
				return err
			}
		}
		if !page.More {
			return nil
		}
		request.HasAfter, request.After = true, page.Next
	}
}

// Listed is a group in the result of [Store.List].
type Listed struct {
	Name    Name
	Summary Summary
}

// List returns a shard's groups in a namespace. An empty namespace or tenant matches all.
func (s Store) List(ctx context.Context, shard uint32, tenant, namespace string) (all []Listed, err error) {
	err = s.scan(ctx, shard, fencePrefix+pathPrefix(tenant, namespace), func(e *wire.Entry) (err error) {
		var l Listed
		l.Name, err = parseName(strings.TrimPrefix(string(e.Key), fencePrefix))
		if err == nil {
			err = decode(e, &l.Summary)
		}
		all = append(all, l)
		return err
	})
	return all, err
}

// Change is a write to one group.
type Change struct {
	Summary    Summary
	Membership *Membership           // nil if unchanged
	Offsets    map[Partition]*Offset // nil values delete
	Slots      []Slot                // those that have changed
	// Delete removes the fence and membership keys. Offsets must then delete all offsets.
	Delete bool
}

// Write applies a change if the group's fence is still at, and returns the new fence once the change
// is committed. Otherwise it fails with code.Conflict. A change that exceeds one batch is split, so
// a failure can leave it partly applied.
func (s Store) Write(ctx context.Context, n Name, at Fence, c Change) (Fence, error) {
	var records []batch.Record
	path, now := n.path(), time.Now().UnixMicro()
	record := func(key string, value any, deleted bool) batch.Record {
		r := batch.Record{Key: []byte(key), Timestamp: now}
		if !deleted {
			r.Value, _ = json.Marshal(value) // never fails for these types
		}
		return r
	}
	for p, o := range c.Offsets {
		records = append(records, record(offsetPrefix+path+"/"+p.path(), o, o == nil))
	}
	for _, slot := range c.Slots { // after the offsets, which are lost once their slot has ended
		records = append(records, slotRecord(path, slot, now))
	}
	if c.Membership != nil || c.Delete {
		records = append(records, record(membershipPrefix+path, c.Membership, c.Delete))
	}
	for {
		count := s.fit(records)
		last := count == len(records)
		// The fence key goes last. Without it, the keys that remain after a failure would never be listed.
		fence := record(fencePrefix+path, c.Summary, c.Delete && last)
		var err error
		at, err = s.publish(ctx, n.Shard(), at, fence, records[:count])
		if err != nil || last {
			return at, err
		}
		records = records[count:]
	}
}

// fit returns how many of the records to send in one batch: at least one, if there are any.
func (s Store) fit(records []batch.Record) int {
	limits, size := s.Limits.Effective(), 0
	for i, r := range records {
		size += 32 + len(r.Key) + len(r.Value)
		if i > 0 && (size > limits.Batch/2 || i+1 >= limits.Records) { // the fence key must fit too
			return i
		}
	}
	return len(records)
}

func (s Store) publish(ctx context.Context, shard uint32, at Fence, fence batch.Record, records []batch.Record) (Fence, error) {
	b := batch.NewBuilder(s.Limits)
	err := b.Add(fence)
	for i := 0; i < len(records) && err == nil; i++ {
		err = b.Add(records[i])
	}
	request := wire.Publish{Log: s.Log, Shard: shard, Conditions: []wire.Condition{{Version: at.Version, Generation: at.Generation}}}
	if err == nil {
		request.Batch, err = b.Build(0, 0, batch.None)
	}
	var done wire.Published
	if err == nil {
		err = s.Call(ctx, shard, &request, &done)
	}
	if err != nil || fence.Value == nil {
		return Fence{}, err
	}
	return Fence{done.BaseOffset + 1, done.Generation}, nil
}

// ReadMatching returns a shard's groups in the namespaces that match accepts. It takes a few requests
// for each namespace, however many groups that has.
func (s Store) ReadMatching(ctx context.Context, shard uint32, match func(tenant, namespace string) bool) ([]*Group, error) {
	listed, err := s.List(ctx, shard, "", "")
	if err != nil {
		return nil, err
	}
	var all []*Group
	byNamespace := map[string]map[string]*Group{} // by the prefix of a path, and by the rest of it
	for _, l := range listed {
		if !match(l.Name.Tenant, l.Name.Namespace) {
			continue
		}
		prefix := l.Name.Tenant + "/" + l.Name.Namespace + "/"
		if byNamespace[prefix] == nil {
			byNamespace[prefix] = map[string]*Group{}
		}
		g := &Group{Name: l.Name, Summary: l.Summary, Offsets: map[Partition]Offset{}}
		byNamespace[prefix][strings.TrimPrefix(l.Name.path(), prefix)] = g
		all = append(all, g)
	}
	for prefix, groups := range byNamespace {
		if err := s.loadNamespace(ctx, shard, prefix, groups); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// loadNamespace fills in memberships and offsets. It skips groups that were created since the listing.
func (s Store) loadNamespace(ctx context.Context, shard uint32, prefix string, groups map[string]*Group) error {
	err := s.scan(ctx, shard, membershipPrefix+prefix, func(e *wire.Entry) error {
		if g := groups[strings.TrimPrefix(string(e.Key), membershipPrefix+prefix)]; g != nil {
			return decodeMembership(e, &g.Membership)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.scan(ctx, shard, offsetPrefix+prefix, func(e *wire.Entry) error {
		name, partition, _ := strings.Cut(strings.TrimPrefix(string(e.Key), offsetPrefix+prefix), "/")
		if g := groups[name]; g != nil {
			return decodeOffset(e, partition, g.Offsets)
		}
		return nil
	})
}
