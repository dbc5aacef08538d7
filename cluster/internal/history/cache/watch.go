// SPDX-License-Identifier: Apache-2.0

package cache

import "fmt"

// ChangeKind identifies how a key changed.
type ChangeKind uint8

const (
	// Value is a value that the key got.
	Value ChangeKind = iota + 1
	// Deleted means that a client deleted the key.
	Deleted
	// Expired means that the value's time to live ended.
	Expired
)

func (k ChangeKind) String() string {
	switch k {
	case Value:
		return "value"
	case Deleted:
		return "deleted"
	case Expired:
		return "expired"
	}
	return "invalid"
}

// Change is one observed change of one key.
type Change struct {
	Shard   uint32
	Version uint64
	Key     string
	Kind    ChangeKind
	Value   string
	// Expires is the value's deadline, 0 for none; nil if it was not reported.
	Expires *int64
	// Skipped is how many changes of the key were reported as skipped since the previous one.
	Skipped uint64
	// NotAfter is an upper bound on when this was seen, on the clock that decides expiry; 0 if
	// unknown.
	NotAfter int64
}

func (c *Change) String() string {
	return fmt.Sprintf("%s of %q at version %d of shard %d: %s", c.Kind, c.Key, c.Version, c.Shard, short(c.Value))
}

// Watcher records what one watch received. Record each shard's events in the order of receipt.
type Watcher struct {
	r         *Recorder
	name      string
	match     func(key string) bool
	conflates bool
	events    []event
}

type eventKind uint8

const (
	eventBegin eventKind = iota
	eventReady
	eventEntry
	eventComplete
	eventChange
	eventUpto
)

type event struct {
	kind     eventKind
	shard    uint32
	snapshot bool // a begin event starts with a snapshot
	from     *uint64
	upto     uint64
	moment   int
	change   Change
}

// Watch returns a new watcher of the keys that match.
func (r *Recorder) Watch(name string, match func(key string) bool) *Watcher {
	r.mu.Lock()
	defer r.mu.Unlock()
	w := &Watcher{r: r, name: name, match: match}
	r.watchers = append(r.watchers, w)
	return w
}

// Conflates allows the watcher to get only the newest of several changes of a key, with the number
// skipped.
func (w *Watcher) Conflates() *Watcher {
	w.r.mu.Lock()
	defer w.r.mu.Unlock()
	w.conflates = true
	return w
}

func (w *Watcher) add(e event) {
	w.r.mu.Lock()
	defer w.r.mu.Unlock()
	w.r.moment++
	e.moment = w.r.moment
	w.events = append(w.events, e)
}

// Begin records that the watch of a shard starts or restarts, replacing its earlier state for that
// shard. With a snapshot, entries come first. from is the offset from which every change must
// arrive, or nil if it was not reported. Call Begin before the request leaves, and Ready after the
// response.
func (w *Watcher) Begin(shard uint32, snapshot bool, from *uint64) {
	w.add(event{kind: eventBegin, shard: shard, snapshot: snapshot, from: from})
}

// Ready records that the watch of a shard was confirmed as started.
func (w *Watcher) Ready(shard uint32) { w.add(event{kind: eventReady, shard: shard}) }

// Entry records an entry of a snapshot.
func (w *Watcher) Entry(c Change) { w.add(event{kind: eventEntry, shard: c.Shard, change: c}) }

// Complete records that the snapshot of a shard was marked complete.
func (w *Watcher) Complete(shard uint32) { w.add(event{kind: eventComplete, shard: shard}) }

// Change records a change.
func (w *Watcher) Change(c Change) { w.add(event{kind: eventChange, shard: c.Shard, change: c}) }

// Upto records that all of a shard's changes below offset must have arrived.
func (w *Watcher) Upto(shard uint32, offset uint64) {
	w.add(event{kind: eventUpto, shard: shard, upto: offset})
}

// Store is a listing of one shard of the cache, as of an exclusive offset. Entries holds all its
// matching keys. NotAfter is an upper bound on when the response arrived; 0 if unknown.
type Store struct {
	Shard    uint32
	AsOf     uint64
	Match    func(key string) bool
	Entries  []Change
	NotAfter int64
}

type store struct{ Store }

// Store records the cache's contents. Every watch that reached that offset must have the same
// state.
func (r *Recorder) Store(s Store) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.moment++
	r.stores = append(r.stores, store{s})
}
