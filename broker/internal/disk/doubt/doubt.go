// SPDX-License-Identifier: Apache-2.0

// Package doubt remembers, across a crash, which shards a broker wrote while it could not confirm
// something, such as its clock or that their logs still exist.
//
// Each [Set] is one JSON file in the data directory, which exists only while the set has entries.
package doubt

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"sync"

	"margay.dev/internal/brokerapi"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

const maxFileBytes = 64 << 20

// Set maps shards to the position from which their logs are in doubt. It is safe for concurrent use.
// Changes that arrive during a save share the next one.
type Set struct {
	fs   vfs.FS
	path string

	saving chan struct{} // holds a value during a save

	mu      sync.Mutex
	entries map[control.ShardRef]entry
	version uint64 // counts the changes
	saved   uint64 // the version that the file has
}

type entry struct {
	Shard control.ShardRef `json:"shard"`
	From  uint64           `json:"from"`

	version uint64 // version of the change that added it
}

// Open reads the set in the named file. If the file cannot be read, Open returns the error and a set
// in which every shard that stored returns is in doubt from position 0.
func Open(disk vfs.FS, name string, stored func() []control.ShardRef) (*Set, error) {
	s := &Set{fs: disk, path: name, saving: make(chan struct{}, 1), entries: map[control.ShardRef]entry{}}
	data, err := vfs.ReadFile(disk, name, maxFileBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	var list []entry
	if err == nil {
		err = json.Unmarshal(data, &list)
	}
	if err != nil {
		for _, ref := range stored() {
			s.entries[ref] = entry{Shard: ref}
		}
		return s, fmt.Errorf("read %s: %w", name, err)
	}
	for _, e := range list {
		s.entries[e.Shard] = e
	}
	return s, nil
}

// From returns the position from which a shard is in doubt, or false if it is not.
func (s *Set) From(ref control.ShardRef) (position uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e, ok := s.entries[ref]
	return e.From, ok
}

// Len returns the number of shards in doubt.
func (s *Set) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.entries)
}

// Add durably records that a shard is in doubt from a position, unless it is from an earlier one. It
// calls mayBlock before it waits for the disk.
func (s *Set) Add(ref control.ShardRef, from uint64, mayBlock func()) error {
	s.mu.Lock()
	e, ok := s.entries[ref]
	if !ok || from < e.From { // a truncation may have freed earlier positions
		s.version++
		e = entry{Shard: ref, From: from, version: s.version}
		s.entries[ref] = e
	}
	durable := e.version <= s.saved
	s.mu.Unlock()
	if durable {
		return nil
	}
	mayBlock()
	return s.save(e.version)
}

// Remove forgets a shard. After an error, its entry may return at the next start.
func (s *Set) Remove(ref control.ShardRef) error {
	return s.RemoveFunc(func(other control.ShardRef) bool { return other == ref })
}

// RemoveFunc is like [Set.Remove] for each shard for which resolved returns true. No [Set.Add] takes
// effect between that call and the removal.
func (s *Set) RemoveFunc(resolved func(control.ShardRef) bool) error {
	s.mu.Lock()
	before := len(s.entries)
	maps.DeleteFunc(s.entries, func(ref control.ShardRef, _ entry) bool { return resolved(ref) })
	if len(s.entries) == before {
		s.mu.Unlock()
		return nil
	}
	s.version++
	version := s.version
	s.mu.Unlock()
	return s.save(version)
}

// save returns once the file has the given version or a later one.
func (s *Set) save(version uint64) error {
	s.saving <- struct{}{}
	defer func() { <-s.saving }()
	s.mu.Lock()
	if s.saved >= version {
		s.mu.Unlock()
		return nil
	}
	version = s.version
	list := slices.Collect(maps.Values(s.entries))
	s.mu.Unlock()

	if err := s.write(list); err != nil {
		return fmt.Errorf("save %s: %w", path.Base(s.path), err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.saved = version
	return nil
}

func (s *Set) write(list []entry) error {
	if len(list) == 0 {
		if err := s.fs.Remove(s.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return s.fs.SyncDir(path.Dir(s.path))
	}
	slices.SortFunc(list, func(a, b entry) int { return brokerapi.CompareShards(a.Shard, b.Shard) })
	data, err := json.Marshal(list)
	if err != nil {
		return err
	}
	return vfs.WriteFile(s.fs, s.path, data)
}
