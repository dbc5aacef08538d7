// SPDX-License-Identifier: Apache-2.0

package state

import "reflect"

const (
	// MaxBytes limits the size of a namespace.
	MaxBytes = 64 << 20
	// keptTombstones is how many removals a mirror may miss before it must load the namespace again.
	keptTombstones = 1024
	// changeEntries bounds a [Change], so that it fits in one batch.
	changeEntries = 1000
)

// Head summarizes a state. It is stored with every change.
type Head struct {
	Seq uint64 `json:"seq"` // sequence of the newest entry
	// Floor is the sequence of the newest tombstone that has been dropped. A state that is older than that
	// cannot catch up.
	Floor    uint64 `json:"floor,omitempty"`
	Versions int    `json:"versions"` // including the soft-deleted ones
}

// State is an immutable snapshot of a namespace. Its zero value is empty. The pointers that its methods return
// must not be modified.
type State struct {
	index      index
	head       Head
	bytes      int64
	tombstones int

	textBytes, omittedBytes int64 // the parts of bytes that are texts in memory, and omitted ones
}

// Head returns the state's summary.
func (s *State) Head() Head { return s.head }

// Bytes returns the size that counts towards [MaxBytes].
func (s *State) Bytes() int64 { return s.bytes }

// Change is one atomic write.
type Change struct {
	Head    Head
	Puts    []*Entry
	Deletes []uint64 // the sequences of the entries that are replaced or dropped
}

// Stage returns the first change that stores a decision's entries, the state after it, and the entries that
// remain for further changes. Only the deletion of a subject with very many versions needs several.
func (s *State) Stage(entries []Entry) (c Change, next *State, rest []Entry) {
	count := min(len(entries), changeEntries)
	// A schema is retired together with its last version. Otherwise it could outlive its references.
	for count < len(entries) && entries[count].Schema != nil {
		count++
	}
	next = s.clone()
	for e := range s.index.ascend(byAge) {
		if next.tombstones <= keptTombstones || len(c.Deletes) == changeEntries {
			break
		}
		next.remove(e)
		next.head.Floor = e.Seq
		c.Deletes = append(c.Deletes, e.Seq)
	}
	for _, e := range entries[:count] {
		e.Seq = next.head.Seq + 1
		if replaced := next.put(&e); replaced != nil {
			c.Deletes = append(c.Deletes, replaced.Seq)
		}
		c.Puts = append(c.Puts, &e)
	}
	c.Head = next.head
	return c, next, entries[count:]
}

// Apply returns the state with the stored entries that follow its own, in order of sequence. seq is that of a head
// that was read before them, and floor that of one that was read after them.
func (s *State) Apply(entries []*Entry, seq, floor uint64) *State {
	next := s.clone()
	for _, e := range entries {
		next.put(e)
	}
	var dropped []*Entry
	for e := range next.index.ascend(byAge) {
		if e.Seq > floor {
			break
		}
		dropped = append(dropped, e)
	}
	for _, e := range dropped {
		next.remove(e)
	}
	next.head.Seq = max(next.head.Seq, seq) // a repair of the log may have lost the newest entry
	next.head.Floor = floor
	return next
}

// Has reports whether the state has all entries of a change, whose outcome was unknown.
func (s *State) Has(c Change) bool {
	for _, e := range c.Puts {
		if !reflect.DeepEqual(s.stored(e), e) {
			return false
		}
	}
	return true
}

// clone shares the tree's nodes until the result changes them.
func (s *State) clone() *State {
	next := *s
	// Copy writes to its receiver, and other goroutines may be reading s.
	next.index = index(*next.index.tree().Copy())
	return &next
}

// stored returns the entry or tombstone that e would replace, or nil.
func (s *State) stored(e *Entry) *Entry {
	key := e.primaryKey()
	if found := s.index.get(key); found != nil {
		return found
	}
	return s.index.get(byRemoved + key)
}

func (s *State) put(e *Entry) (replaced *Entry) {
	replaced = s.stored(e)
	if replaced != nil {
		s.remove(replaced)
	}
	for _, key := range e.keys() {
		s.index.tree().Set(key, e)
	}
	s.count(e, 1)
	s.head.Seq = e.Seq
	return replaced
}

func (s *State) remove(e *Entry) {
	for _, key := range e.keys() {
		s.index.tree().Delete(key)
	}
	s.count(e, -1)
}

func (s *State) count(e *Entry, sign int) {
	s.bytes += int64(sign) * e.size()
	switch {
	case e.isTombstone():
		s.tombstones += sign
	case e.Version != nil:
		s.head.Versions += sign
	case e.Schema != nil:
		s.textBytes += int64(sign * len(e.Schema.Text))
		s.omittedBytes += int64(sign * e.Schema.omittedBytes())
	}
}

// admit returns the entries, unless they grow the namespace beyond its limit.
func (s *State) admit(entries ...Entry) ([]Entry, error) {
	var growth int64
	for i := range entries {
		growth += entries[i].size()
		if old := s.stored(&entries[i]); old != nil {
			growth -= old.size()
		}
	}
	if growth > 0 && s.bytes+growth > MaxBytes {
		return nil, Errorf(NotPermitted, "the namespace has reached its limit of %d MiB of schemas: delete unused subjects or versions permanently", MaxBytes>>20)
	}
	return entries, nil
}
