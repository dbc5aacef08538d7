// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"crypto/cipher"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"sync"

	"margay.dev/controlplane/catalog"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// State is the catalog at one head. Only this package modifies it.
type State struct {
	Head   Head
	Meta   Meta
	Logs   map[batch.LogID]Log
	Names  map[catalog.Name]batch.LogID // ids of logs that are not deleted
	Shards map[control.ShardRef]Shard
	Nodes  map[string]Node
	// Removed holds the brokers that an operator has removed. They are not in Nodes.
	Removed map[string]Node
	// Leads and Copies count shards per node.
	Leads, Copies map[string]int
	Events        []control.Event // oldest first
	// Format is the version that may be written, and NextFormat the one that brokers are recording, or zero.
	Format, NextFormat control.Format
	readable           control.FormatRange // versions that the rows may have
	// Transactions is set, permanently, at the first use of Kafka transactions.
	Transactions bool
	// LostLogs is set, permanently, once a restore, an unplanned promotion, a return to a snapshot or a
	// recovery from the store has shown that logs may be lost. Every new log then skips offsets.
	LostLogs bool
	tenancy

	index       nameIndex
	realNames   *sync.Map // see [Store.RealName]
	audit       auditLog
	seal        cipher.AEAD
	apiKeys     map[string]catalog.APIKey
	signingKeys map[string]signingKey
	commits     []Head  // the latest maxCommits, oldest first
	journal     []delta // the latest maxJournal, oldest first
	deletions   deletions

	created, deleted uint64 // see [Store.NameVersions]
}

// delta names what changed between two versions.
type delta struct {
	from, to  uint64
	logs      []batch.LogID
	shards    []control.ShardRef
	keys      []string // ids of API keys
	roles     []string // as "tenant/name"
	access    []rowID  // the quotas, revocations and metrics keys
	providers bool     // a provider was written or removed
}

const (
	maxCommits = 1024
	maxJournal = 256
	maxEvents  = 1000
)

func newState(seal cipher.AEAD) *State {
	st := &State{
		Format:    control.FormatBase,
		readable:  control.ReadableFormats(),
		index:     nameIndex{},
		realNames: new(sync.Map),
		deletions: deletions{},
		Logs:      map[batch.LogID]Log{}, Names: map[catalog.Name]batch.LogID{}, Shards: map[control.ShardRef]Shard{},
		Nodes: map[string]Node{}, Removed: map[string]Node{}, Leads: map[string]int{}, Copies: map[string]int{},
		seal: seal, apiKeys: map[string]catalog.APIKey{}, signingKeys: map[string]signingKey{},
	}
	st.initTenancy()
	return st
}

// Knows reports whether h is a head that the catalog has had. A head that is older than all retained
// commits is assumed to be.
func (st *State) Knows(h Head) bool {
	i, found := slices.BinarySearchFunc(st.commits, h.Version, func(c Head, version uint64) int {
		return cmp.Compare(c.Version, version)
	})
	if found {
		return st.commits[i].Tag == h.Tag
	}
	return h.Version == 0 || (i == 0 && len(st.commits) == maxCommits)
}

// Named returns the log with a name, or catalog.ErrNotFound.
func (st *State) Named(n catalog.Name) (control.Log, error) {
	id, ok := st.Names[n]
	if !ok {
		return control.Log{}, catalog.ErrNotFound
	}
	return st.Logs[id].Log, nil
}

// ShardsOf iterates over the shards of a log, in order.
func (st *State) ShardsOf(id batch.LogID) iter.Seq[Shard] {
	return func(yield func(Shard) bool) {
		for i := range uint32(st.Logs[id].Shards) {
			if s, ok := st.Shards[control.ShardRef{Log: id, Shard: i}]; ok && !yield(s) {
				return
			}
		}
	}
}

// NodeList returns the registered nodes in order of name.
func (st *State) NodeList() (nodes []brokerapi.Node) {
	for _, id := range slices.Sorted(maps.Keys(st.Nodes)) {
		nodes = append(nodes, st.Nodes[id].Node)
	}
	return nodes
}

// decode returns a function that applies the rows of one or more commits. Decoding comes first so
// that a bad row leaves the state untouched.
func (st *State) decode(rows []Row) (func(), error) {
	// Commit rows sort first, so that the deletions they list precede any later write of the same key.
	slices.SortFunc(rows, func(a, b Row) int {
		if (a.Kind == KindCommit) != (b.Kind == KindCommit) {
			if a.Kind == KindCommit {
				return -1
			}
			return 1
		}
		return cmp.Compare(a.Key, b.Key)
	})
	d := &delta{from: st.Head.Version}
	var steps []func()
	for _, r := range rows {
		if r.Value == nil {
			continue
		}
		step, err := st.decodeRow(r, d)
		if err != nil {
			return nil, fmt.Errorf("%s %q: %w", r.Kind, r.Key, err)
		}
		steps = append(steps, step)
	}
	return func() {
		for _, step := range steps {
			step()
		}
		if len(d.access) > 0 {
			st.access = st.accessDiff(d.access).Apply(st.access)
		}
		if d.to = st.Head.Version; d.from > 0 {
			st.journal = appendBounded(st.journal, *d, maxJournal)
		}
	}, nil
}

func (st *State) decodeRow(r Row, d *delta) (func(), error) {
	switch r.Kind {
	case KindCommit:
		return decoded(r, func(c commitRow) { st.commit(c, d) })
	case KindMeta:
		return decoded(r, func(m Meta) { st.Meta = m })
	case KindLog:
		return decoded(r, func(l logRow) { st.putLog(l.log(), d) })
	case KindShard:
		return decoded(r, func(s shardRow) { st.putShard(s.shard(), d) })
	case KindNode:
		return decoded(r, func(n nodeRow) { st.putNode(n.node()) })
	case kindFeature:
		return st.decodeFeature(r)
	case KindAPIKey:
		return decoded(r, func(k catalog.APIKey) { st.putKey(k, d) })
	case kindAudit:
		return decoded(r, st.audit.add)
	case kindEvent:
		return decoded(r, func(e control.Event) { st.Events = appendBounded(st.Events, e, maxEvents) })
	case KindSigningKey:
		k, err := openSigningKey(r.Value, st.seal)
		return func() { st.signingKeys[k.ID] = k }, err
	}
	if t := st.tables[r.Kind]; t != nil {
		d.touchRow(r.Kind, r.Key)
		return t.decode(r)
	}
	return nil, catalog.ErrNewer
}

func decoded[T any](r Row, apply func(T)) (func(), error) {
	var v T
	if err := json.Unmarshal(r.Value, &v); err != nil {
		return nil, fmt.Errorf("%w: %w", catalog.ErrDamaged, err)
	}
	return func() { apply(v) }, nil
}

func (st *State) commit(c commitRow, d *delta) {
	if st.Head.Version == 0 { // the commits before the oldest retained one may have deleted logs
		st.deleted = c.Version
	}
	st.Head = c.Head
	if len(st.commits) == maxCommits {
		delete(st.deletions, st.commits[0].Version)
	}
	st.commits = appendBounded(st.commits, c.Head, maxCommits)
	st.deletions.add(&c)
	for _, id := range c.RemovedLogs {
		if !st.Logs[id].Deleted { // otherwise putLog has counted it
			st.deleted = c.Version
		}
		st.removeShards(id)
		st.removeName(id)
		delete(st.Logs, id)
		d.logs = append(d.logs, id)
	}
	for _, id := range c.RemovedAPIKeys {
		st.dropKey(id, d)
	}
	for _, row := range c.Removed {
		st.dropRow(row[0], row[1], d)
	}
	st.audit.trim(&c)
}

func (st *State) putLog(l Log, d *delta) {
	st.removeName(l.ID)
	if l.Deleted {
		st.deleted = max(st.deleted, l.Version)
		st.removeShards(l.ID)
	} else {
		st.created = max(st.created, l.Version)
		if previous, taken := st.Names[catalog.NameOf(&l.Log)]; taken {
			st.index.remove(new(st.Logs[previous].Log)) // the row of its deletion has yet to be applied
		} else {
			st.countLog(&l.Log, 1)
		}
		st.index.add(&l.Log)
		st.Names[catalog.NameOf(&l.Log)] = l.ID
		st.addRealName(&l.Log)
	}
	st.Logs[l.ID] = l
	d.logs = append(d.logs, l.ID)
}

func (st *State) removeName(id batch.LogID) {
	if l, ok := st.Logs[id]; ok && st.Names[catalog.NameOf(&l.Log)] == id {
		st.countLog(&l.Log, -1)
		st.index.remove(&l.Log)
		delete(st.Names, catalog.NameOf(&l.Log))
		st.realNames.Delete(l.FullName())
	}
}

func (st *State) removeShards(id batch.LogID) {
	for s := range st.ShardsOf(id) {
		st.count(s, -1)
		delete(st.Shards, s.Ref())
	}
}

func (st *State) putNode(n Node) {
	to, from := st.Nodes, st.Removed
	if n.Removed {
		to, from = from, to
	}
	to[n.ID] = n
	delete(from, n.ID)
}

func (st *State) putShard(s Shard, d *delta) {
	if old, ok := st.Shards[s.Ref()]; ok {
		st.count(old, -1)
		if old.Leader == s.Leader && old.Generation == s.Generation {
			s.LedSince = old.LedSince
		}
	}
	st.count(s, 1)
	st.Shards[s.Ref()] = s
	d.shards = append(d.shards, s.Ref())
}

func (st *State) count(s Shard, n int) {
	st.Leads[s.Leader] += n
	for _, node := range s.Members() {
		if !slices.Contains(s.Lost(), node) {
			st.Copies[node] += n
		}
	}
}

func appendBounded[T any](s []T, v T, limit int) []T {
	return append(s[max(0, len(s)+1-limit):], v)
}

// NumberKey returns the key of a commit or event row. Such keys sort in numeric order.
func NumberKey(n uint64) string { return fmt.Sprintf("%020d", n) }

func shardKey(ref control.ShardRef) string {
	return ref.Log.String() + "/" + strconv.Itoa(int(ref.Shard))
}
