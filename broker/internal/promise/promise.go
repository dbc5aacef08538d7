// SPDX-License-Identifier: Apache-2.0

// Package promise stores, for each replicated shard of a broker, the generation below which the
// broker confirms nothing. The format is described in docs/formats/peer.md.
package promise

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"path"
	"slices"
	"sync"

	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const (
	magic      = "MGP1"
	headerSize = 16 // magic, counter, number of entries
	entrySize  = 28 // log, shard, generation
	maxSize    = 256 << 20
)

var (
	slots      = [2]string{"promises.0", "promises.1"}
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	le         = binary.LittleEndian
)

// Store keeps all promises in two identical files that are replaced one after the other, so that
// damage to either loses nothing. Concurrent promises share one write. It is safe for concurrent use.
type Store struct {
	fs      vfs.FS
	dir     string
	writing chan struct{} // held while the files are written

	mu       sync.Mutex
	promises map[control.ShardRef]uint64
	counter  uint64 // counts changes to promises
	durable  uint64 // the counter that both files have
}

// Open reads the promises in dir. If files exist and none is intact, it returns a
// [*storage.CorruptError].
func Open(fs vfs.FS, dir string) (*Store, error) {
	s := &Store{fs: fs, dir: dir, writing: make(chan struct{}, 1), promises: map[control.ShardRef]uint64{}}
	var damage error
	var counters [2]uint64
	for i, slot := range slots {
		name := path.Join(dir, slot)
		data, err := vfs.ReadFile(fs, name, maxSize)
		if errors.Is(err, vfs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		counter, promises := decode(data)
		if promises == nil {
			damage = &storage.CorruptError{File: name, Reason: "the file that records this broker's election votes has no intact copy"}
		} else if counters[i] = counter; counter > s.counter {
			s.counter, s.promises = counter, promises
		}
	}
	if s.counter == 0 && damage != nil {
		return nil, damage
	}
	s.durable = min(counters[0], counters[1])
	_ = s.save(s.counter) // restores the second copy; if the disk is full, the next promise does
	return s, nil
}

// Get returns the promised generation of a shard, or zero.
func (s *Store) Get(shard control.ShardRef) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.promises[shard]
}

// Raise promises a generation and returns once the promise is durable.
func (s *Store) Raise(shard control.ShardRef, generation uint64) error {
	s.mu.Lock()
	s.promises[shard] = max(s.promises[shard], generation)
	s.counter++ // even if unchanged: a promise read at start-up may not have been flushed
	counter := s.counter
	s.mu.Unlock()
	return s.save(counter)
}

// Forget drops the promises of a deleted log with the next write.
func (s *Store) Forget(log batch.LogID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.promises, func(shard control.ShardRef, _ uint64) bool { return shard.Log == log })
}

// save makes the changes up to counter durable.
func (s *Store) save(counter uint64) error {
	s.writing <- struct{}{}
	defer func() { <-s.writing }()
	if s.durable >= counter {
		return nil
	}
	s.mu.Lock()
	counter, promises := s.counter, maps.Clone(s.promises)
	s.mu.Unlock()
	data := encode(counter, promises)
	for _, slot := range slots {
		if err := vfs.WriteFile(s.fs, path.Join(s.dir, slot), data); err != nil {
			return fmt.Errorf("store election promises: %w", err)
		}
	}
	s.durable = counter
	return nil
}

func encode(counter uint64, promises map[control.ShardRef]uint64) []byte {
	data := le.AppendUint32(le.AppendUint64([]byte(magic), counter), uint32(len(promises)))
	for _, shard := range slices.SortedFunc(maps.Keys(promises), func(a, b control.ShardRef) int {
		return cmp.Or(bytes.Compare(a.Log[:], b.Log[:]), cmp.Compare(a.Shard, b.Shard))
	}) {
		data = le.AppendUint64(le.AppendUint32(append(data, shard.Log[:]...), shard.Shard), promises[shard])
	}
	return le.AppendUint32(data, crc32.Checksum(data, castagnoli))
}

// decode returns a nil map if data is damaged.
func decode(data []byte) (counter uint64, promises map[control.ShardRef]uint64) {
	end := len(data) - 4
	if end < headerSize || string(data[:4]) != magic || le.Uint32(data[end:]) != crc32.Checksum(data[:end], castagnoli) ||
		int64(end-headerSize) != int64(le.Uint32(data[12:]))*entrySize {
		return 0, nil
	}
	promises = map[control.ShardRef]uint64{}
	for entry := range slices.Chunk(data[headerSize:end], entrySize) {
		promises[control.ShardRef{Log: batch.LogID(entry), Shard: le.Uint32(entry[16:])}] = le.Uint64(entry[20:])
	}
	return le.Uint64(data[4:]), promises
}
