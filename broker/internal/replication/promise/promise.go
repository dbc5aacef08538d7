// SPDX-License-Identifier: Apache-2.0

// Package promise stores each shard's election state on a broker: the generation below which the
// broker confirms nothing, and the newest assignment that it has accepted. The format is described in
// docs/formats/peer.md.
package promise

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"sync"

	"margay.dev/broker/replica"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const maxSize = 256 << 20

var fileNames = [2]string{"promises.0", "promises.1"}

// Entry is the state of one shard. It outlives the shard's copy.
type Entry struct {
	// Promised is the generation below which the broker confirms nothing.
	Promised uint64 `json:"-"`
	// Record is zero until the broker has stored an assignment.
	replica.Record
}

// Store keeps all entries in two identical files that are written one after the other, so that
// damage to either loses nothing. Concurrent changes share one write. It is safe for concurrent use.
type Store struct {
	fs  vfs.FS
	dir string

	writing chan struct{} // held while the files are written; guards the next three fields
	durable uint64        // the counter that both files have
	intact  [2]bool
	// image is nil if the next write must replace the files. The first write of a process does, because
	// what it has read may not have been flushed.
	image *image

	mu      sync.Mutex
	stored  map[control.ShardRef]*record // the records that are in the files; the holder of writing may read it
	changed map[control.ShardRef]*record // the records that the next write adds; nil removes one
	counter uint64                       // counts the updates
}

// Open reads the entries in dir. If files exist and none is intact, it returns a
// [*storage.CorruptError].
func Open(fs vfs.FS, dir string) (*Store, error) {
	s := &Store{
		fs: fs, dir: dir, writing: make(chan struct{}, 1),
		stored: map[control.ShardRef]*record{}, changed: map[control.ShardRef]*record{},
	}
	var damage error
	var counters [2]uint64
	for i, fileName := range fileNames {
		name := path.Join(dir, fileName)
		data, err := vfs.ReadFile(fs, name, maxSize)
		if errors.Is(err, vfs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		v := decode(data)
		if v.records == nil {
			damage = &storage.CorruptError{File: name, Reason: "the file that records this broker's election votes has no intact copy"}
			continue
		}
		if v.counter > s.counter {
			s.counter, s.stored = v.counter, v.records
		}
		if !v.interrupted { // otherwise it is rewritten, so that it does not depend on its trailer
			s.intact[i], counters[i] = true, v.counter
		}
	}
	if s.counter == 0 && damage != nil {
		return nil, damage
	}
	s.durable = min(counters[0], counters[1])
	_ = s.save(s.counter) // restores the second copy; if that fails, the next change does
	return s, nil
}

// Get returns the durable entry of a shard, which is zero if there is none.
func (s *Store) Get(shard control.ShardRef) Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.stored[shard]; r != nil {
		return r.Entry
	}
	return Entry{}
}

// All returns the durable entries.
func (s *Store) All() map[control.ShardRef]Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make(map[control.ShardRef]Entry, len(s.stored))
	for shard, r := range s.stored {
		all[shard] = r.Entry
	}
	return all
}

// Raise promises a generation and returns once the promise is durable.
func (s *Store) Raise(shard control.ShardRef, generation uint64) error {
	return s.Update(func(_ control.ShardRef, e *Entry) { e.Promised = generation }, shard)
}

// Update applies edit to the entry of each shard, and returns once the results are durable. A promise
// never falls, and covers the generation of the assignment. If Update fails, the results may still
// become durable later. edit must not call the store.
func (s *Store) Update(edit func(control.ShardRef, *Entry), shards ...control.ShardRef) error {
	s.mu.Lock()
	for _, shard := range shards {
		var e Entry
		r, pending := s.changed[shard]
		if !pending {
			r = s.stored[shard]
		}
		if r != nil {
			e = r.Entry
		}
		promised := e.Promised
		edit(shard, &e)
		e.Promised = max(e.Promised, promised, e.Assignment.Generation)
		s.changed[shard] = newRecord(e)
	}
	s.counter++ // even if unchanged: an entry read at start-up may not have been flushed
	counter := s.counter
	s.mu.Unlock()
	return s.save(counter)
}

// Forget drops the entries of a deleted log with the next write.
func (s *Store) Forget(log batch.LogID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, records := range []map[control.ShardRef]*record{s.stored, s.changed} {
		for shard := range records {
			if shard.Log == log {
				s.changed[shard] = nil
			}
		}
	}
}

// save makes the changes up to counter durable.
func (s *Store) save(counter uint64) error {
	s.writing <- struct{}{}
	defer func() { <-s.writing }()
	if s.durable >= counter {
		return nil
	}
	s.mu.Lock()
	counter, changed := s.counter, maps.Clone(s.changed)
	s.mu.Unlock()
	if !s.appendToFiles(counter, changed) {
		if err := s.replaceFiles(counter, changed); err != nil {
			return fmt.Errorf("store election promises: %w", err)
		}
	}
	s.durable = counter
	s.mu.Lock()
	defer s.mu.Unlock()
	applyChanges(s.stored, changed)
	// A record that has changed again during the write waits for the next one.
	maps.DeleteFunc(s.changed, func(shard control.ShardRef, r *record) bool {
		written, ok := changed[shard]
		return ok && written == r
	})
	return nil
}

func applyChanges(records, changed map[control.ShardRef]*record) {
	for shard, r := range changed {
		if r == nil {
			delete(records, shard)
		} else {
			records[shard] = r
		}
	}
}

// appendToFiles reports whether it has made the changes durable in both files. It drops any error, because
// the caller then writes new files, which depend on nothing that has failed.
func (s *Store) appendToFiles(counter uint64, changed map[control.ShardRef]*record) bool {
	image := s.image
	if image == nil {
		return false
	}
	s.image = nil // until both files match it again
	e, fits := image.extend(counter, s.stored, changed)
	if !fits {
		return false
	}
	for i, fileName := range fileNames {
		if e.writeTo(s.fs, path.Join(s.dir, fileName)) != nil {
			s.intact[i] = false
			return false
		}
	}
	s.image = image
	return true
}

// replaceFiles writes all records to both files. A damaged file comes first.
func (s *Store) replaceFiles(counter uint64, changed map[control.ShardRef]*record) error {
	records := maps.Clone(s.stored)
	applyChanges(records, changed)
	data, order := encode(counter, records), [2]int{0, 1}
	if s.intact[0] && !s.intact[1] {
		order = [2]int{1, 0}
	}
	bothNew := true
	for _, i := range order {
		inPlace, err := s.write(i, data)
		if err != nil {
			return err
		}
		bothNew = bothNew && !inPlace
	}
	if bothNew { // an overwritten file has another size, and an outdated trailer
		s.image = newImage(data)
	}
	return nil
}

// write replaces one file. A shard must be able to elect its leader on a full disk to free space, so
// in that case the file is overwritten in place. That is safe while the other file is intact.
func (s *Store) write(i int, data []byte) (inPlace bool, err error) {
	name := path.Join(s.dir, fileNames[i])
	fs := s.fs
	if takesAppends(data) {
		fs = inPieces{fs}
	}
	err = vfs.WriteFile(fs, name, pad(data))
	if err == nil {
		s.intact[i] = true
	}
	if !vfs.IsFull(err) || !s.intact[1-i] {
		return false, err
	}
	f, openErr := s.fs.OpenFile(name)
	if openErr != nil {
		return false, err
	}
	if size, sizeErr := f.Size(); sizeErr == nil && size >= int64(len(data)) {
		err = writeAndFlush(f, data, 0)
		s.intact[i] = err == nil
	}
	return true, errors.Join(err, f.Close())
}
