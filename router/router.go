// SPDX-License-Identifier: Apache-2.0

// Package router finds the broker that serves a shard. A [Map] is an immutable snapshot of the
// assignments, and a [Table] swaps maps atomically, so lookups need no lock or I/O.
//
// This package is not an API: it changes freely between releases.
package router

import (
	"encoding/hex"
	"iter"
	"maps"
	"sync/atomic"
	"time"
)

// LogID is the immutable random id of a log, never reused.
type LogID [16]byte

// String is the id in hexadecimal, as directories and messages spell it.
func (id LogID) String() string { return hex.EncodeToString(id[:]) }

// Outcome is what a broker does with a request for a shard. An unknown route is refused, never
// treated as local.
type Outcome uint8

// The outcomes. The zero value refuses.
const (
	Refused Outcome = iota
	Local           // this broker leads the shard and has opened it
	Forward         // Route.Address leads it; ingress redirects the client, or forwards its publish
)

// Reason is why a route is refused.
type Reason uint8

// The reasons of a refused route.
const (
	NoReason    Reason = iota
	UnknownLog         // no such log in this snapshot
	NoSuchShard        // the log has fewer shards
	Opening            // this broker leads it and has not finished opening it
	NoLeader           // the shard has no leader
	Exhausted          // this broker leads it and has no descriptor left for its log
	Quarantined        // its data cannot be served until an operator acts; see Route.Fault
)

// Route is the result of [Map.Resolve].
type Route struct {
	Outcome    Outcome
	Reason     Reason
	Generation uint64
	Address    string // address of the leader, when known
	Fault      string // why the shard is quarantined or out of resources
	Shard      any    // the shard's Handle, if the route is local
}

// Shard is one shard of a log in a snapshot.
type Shard struct {
	Leader     string // node id; empty if there is no leader
	Address    string
	Generation uint64
	Handle     any    // not nil when this broker leads it and has finished opening it
	Fault      string // why its data cannot be served; empty when it can
	NoRoom     string // the resource shortage that keeps its log closed
}

// Log is one log of a snapshot.
type Log struct {
	ID     LogID
	Name   string // tenant/namespace/name
	Info   any    // the catalog's description, opaque here
	Shards []Shard
}

// Map is an immutable routing snapshot.
type Map struct {
	version uint64
	node    string
	logs    int
	// The logs are spread over buckets so that [Map.With] copies only the buckets that it changes.
	byID   [buckets]map[LogID]*entry
	byName [buckets]map[string]*Log
}

const buckets = 256

func idBucket(id LogID) byte { return id[0] ^ id[15] }

func nameBucket(name string) (b byte) {
	for i := range len(name) {
		b = b*31 + name[i]
	}
	return b
}

// entry is a log with the precomputed route of each shard.
type entry struct {
	log    *Log
	routes []Route
}

// New builds a snapshot for node. The caller must not modify logs afterwards.
func New(version uint64, node string, logs []*Log) *Map {
	return (&Map{node: node}).With(version, logs, nil)
}

// With returns a snapshot that lacks the removed logs and has the changed ones added or replaced.
// It leaves m as it is. The caller must not modify the changed logs afterwards.
func (m *Map) With(version uint64, changed []*Log, removed []LogID) *Map {
	next := *m
	next.version = version
	ids, names := copyOnWrite(&next.byID), copyOnWrite(&next.byName)
	remove := func(id LogID) {
		if l, ok := next.ByID(id); ok {
			next.logs--
			delete(ids(idBucket(id)), id)
			if named, _ := next.ByName(l.Name); named == l {
				delete(names(nameBucket(l.Name)), l.Name)
			}
		}
	}
	for _, id := range removed {
		remove(id)
	}
	for _, l := range changed {
		remove(l.ID)
		e := &entry{log: l, routes: make([]Route, len(l.Shards))}
		for i := range l.Shards {
			e.routes[i] = l.Shards[i].route(m.node)
		}
		next.logs++
		ids(idBucket(l.ID))[l.ID] = e
		names(nameBucket(l.Name))[l.Name] = l
	}
	return &next
}

// copyOnWrite returns a function that yields a bucket for writing, copying it on first use.
func copyOnWrite[K comparable, V any](all *[buckets]map[K]V) func(byte) map[K]V {
	var copied [buckets]bool
	return func(i byte) map[K]V {
		if !copied[i] {
			own := make(map[K]V, len(all[i])+1)
			maps.Copy(own, all[i])
			all[i], copied[i] = own, true
		}
		return all[i]
	}
}

// route is where requests for the shard go from node.
func (s *Shard) route(node string) Route {
	switch {
	case s.Leader != node && s.Leader != "": // a fault of the local copy does not affect the leader
		return Route{Outcome: Forward, Generation: s.Generation, Address: s.Address}
	case s.Fault != "":
		return Route{Reason: Quarantined, Generation: s.Generation, Fault: s.Fault}
	case s.NoRoom != "":
		return Route{Reason: Exhausted, Generation: s.Generation, Fault: s.NoRoom}
	case s.Leader == "":
		return Route{Reason: NoLeader, Generation: s.Generation}
	case s.Handle == nil:
		return Route{Reason: Opening, Generation: s.Generation, Address: s.Address}
	}
	return Route{Outcome: Local, Generation: s.Generation, Address: s.Address, Shard: s.Handle}
}

// Version is the catalog version that the snapshot was made from.
func (m *Map) Version() uint64 { return m.version }

// ByName finds a log by its full address.
func (m *Map) ByName(name string) (*Log, bool) {
	l, ok := m.byName[nameBucket(name)][name]
	return l, ok
}

// ByID finds a log by its id.
func (m *Map) ByID(id LogID) (*Log, bool) {
	e := m.byID[idBucket(id)][id]
	if e == nil {
		return nil, false
	}
	return e.log, true
}

// All iterates over the logs that [Map.ByName] finds, in no particular order.
func (m *Map) All() iter.Seq[*Log] {
	return func(yield func(*Log) bool) {
		for i := range m.byName {
			for _, l := range m.byName[i] {
				if !yield(l) {
					return
				}
			}
		}
	}
}

// Len is the number of logs.
func (m *Map) Len() int { return m.logs }

// Resolve returns the route to a shard.
func (m *Map) Resolve(id LogID, shard uint32) Route {
	e := m.byID[idBucket(id)][id]
	if e == nil {
		return Route{Reason: UnknownLog}
	}
	if uint64(shard) >= uint64(len(e.routes)) {
		return Route{Reason: NoSuchShard}
	}
	return e.routes[shard]
}

// Table holds the current snapshot. Readers take one atomic load; the one writer swaps the map whole.
type Table struct {
	p       atomic.Pointer[Map]
	changed atomic.Pointer[chan struct{}]
}

// NewTable starts with an empty snapshot, which refuses everything.
func NewTable(node string) *Table {
	t := &Table{}
	t.p.Store(New(0, node, nil))
	return t
}

// Load returns the current snapshot.
func (t *Table) Load() *Map { return t.p.Load() }

// Swap makes m the current snapshot.
func (t *Table) Swap(m *Map) {
	t.p.Store(m)
	if ch := t.changed.Swap(nil); ch != nil {
		close(*ch)
	}
}

// Changed returns a channel that the next Swap closes. To miss no change, call it before Load.
func (t *Table) Changed() <-chan struct{} {
	for {
		if ch := t.changed.Load(); ch != nil {
			return *ch
		}
		ch := make(chan struct{})
		t.changed.CompareAndSwap(nil, &ch)
	}
}

// A log's id is never reused, so a request that names an id is safe on a map of any age. A name
// can be reused. The rules below decide whether a map is recent enough to resolve one. The versions
// come from the client's token, which the control plane stamps when it issues the token.

// Confirms reports whether a log that m finds by name may be returned to a client. deleted is the
// catalog version of the latest deletion of any log before the client's token was issued. If m is
// older, the log may be the deleted one, and the client must retry.
func (m *Map) Confirms(deleted uint64) bool { return m.Version() >= deleted }

// Denies reports whether a client may be told that a log which m lacks does not exist. created is
// the catalog version of the latest creation of any log before the client's token was issued.
// inContact reports whether the broker is following the control plane.
func (m *Map) Denies(created uint64, inContact bool) bool {
	return inContact && m.Version() > 0 && m.Version() >= created
}

const (
	doubtTime   = 500 * time.Millisecond // enough for a client to turn to the other brokers
	doubtRepeat = 10 * time.Second
)

// Doubt delays one connection's lookups at a broker that has lost the control plane. Such a broker
// cannot tell a partition from an outage, and the client's token may be older than a deletion. It
// therefore refuses lookups briefly. In a partition, the client gets its response from another
// broker meanwhile. In an outage, all brokers refuse, and the client is served when it returns.
//
// The zero value is ready for use. It is not safe for concurrent use.
type Doubt struct{ since time.Time }

// Over reports whether a lookup at now may be served. If not, the client must retry.
func (d *Doubt) Over(now time.Time) bool {
	if now.Sub(d.since) > doubtRepeat {
		d.since = now
	}
	return now.Sub(d.since) >= doubtTime
}
