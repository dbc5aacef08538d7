// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"maps"
	"math"
	"sync"

	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
)

// positionGroup is the number of consecutive batches in one positionCache entry.
const positionGroup = 64

// maxPositionGroups limits a positionCache to about 16 MiB, which covers over three million
// batches.
const maxPositionGroups = 50_000

// positionCache holds the file positions of batches, for random reads. Finding a batch through the
// sparse index reads 64 KiB and skips hundreds of others. Logs that share a [Files] share the
// cache.
type positionCache struct {
	mu     sync.Mutex
	groups map[positionKey]*[positionGroup]uint32 // position of each batch in its segment; 0 if unknown
}

type positionKey struct {
	log   *Disk
	epoch uint64 // the log's epoch, so that a truncation invalidates the entry
	group uint64
}

func positionKeyOf(v *view, l *Disk, seq uint64) positionKey {
	return positionKey{log: l, epoch: v.epoch, group: seq / positionGroup}
}

// at returns the position of a batch, 0 when it is not known.
func (p *positionCache) at(v *view, l *Disk, seq uint64) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if g := p.groups[positionKeyOf(v, l, seq)]; g != nil {
		return int64(g[seq%positionGroup])
	}
	return 0
}

// put caches the positions of consecutive batches of one segment. If the cache is full, it evicts
// arbitrary entries.
func (p *positionCache) put(v *view, l *Disk, seq uint64, positions []int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.groups == nil {
		p.groups = map[positionKey]*[positionGroup]uint32{}
	}
	for _, pos := range positions {
		key := positionKeyOf(v, l, seq)
		g := p.groups[key]
		if g == nil {
			for old := range p.groups {
				if len(p.groups) < maxPositionGroups {
					break
				}
				delete(p.groups, old)
			}
			g = new([positionGroup]uint32)
			p.groups[key] = g
		}
		if pos <= math.MaxUint32 {
			g[seq%positionGroup] = uint32(pos)
		}
		seq++
	}
}

// forget evicts all entries of a log.
func (p *positionCache) forget(l *Disk) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.groups, func(key positionKey, _ *[positionGroup]uint32) bool { return key.log == l })
}

// walkBuffers pools the read buffers of walk.
var walkBuffers = sync.Pool{New: func() any { return new([walkChunk]byte) }}

// find returns the position of a batch, and caches the positions of the other batches that it read.
func (l *Disk) find(v *view, seq uint64) (int64, error) {
	if pos := l.o.Files.positionCache.at(v, l, seq); pos != 0 {
		return pos, nil
	}
	var (
		pos, from int64
		first     uint64
		passed    []int64
	)
	err := l.search(v,
		func(entries []segment.Entry) (segment.Entry, bool) {
			pos, from, passed = 0, 0, passed[:0]
			return segment.BySequence(entries, seq)
		},
		func(b batch.Batch, at int64) (done bool) {
			if len(passed) == 0 {
				first, from = b.Sequence(), at
			}
			passed = append(passed, at)
			if b.Sequence() == seq {
				pos = at
			}
			end := at + int64(b.Size()) // start of the next batch
			return pos != 0 && (end+batch.HeaderSize > from+walkChunk || end >= v.Size)
		})
	if pos == 0 && err == nil {
		return 0, errTruncated // never: the walk ends with the batch or with an error
	}
	if pos == 0 {
		return 0, err
	}
	l.o.Files.positionCache.put(v, l, first, passed) // any error concerns a later batch
	return pos, nil
}
