// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// relistDelay is the delay after a failed listing.
const relistDelay = time.Minute

// OrphanScan finds the objects that no sweep sees, because the catalog lacks their shard or the
// shard is not tiered. It lists the whole store when the broker starts and daily, and a log's objects
// when the log leaves the catalog. It is safe for concurrent use.
type OrphanScan struct {
	writer *Writer
	wake   chan struct{}

	mu      sync.Mutex
	catalog map[batch.LogID]*control.Log     // with the deleted logs that are still being purged
	stored  map[batch.LogID]map[uint32]tally // by shard, at the log's latest listing
	gone    map[batch.LogID]bool             // logs to list again
	whole   bool                             // the whole store is to be listed
}

// tally counts objects.
type tally struct {
	objects, bytes int64
	segments       int64 // objects that hold a segment
}

func tallyOf(objects []tier.Object) (t tally) {
	for _, o := range objects {
		t.objects++
		t.bytes += o.Size
		if _, ok := tier.ParseName(o.Name); ok {
			t.segments++
		}
	}
	return t
}

// listing holds the objects that brokers have written, by log and shard.
type listing map[batch.LogID]map[uint32][]tier.Object

// NewOrphanScan returns a scan of a writer's store. It lists nothing until [OrphanScan.Repeat] is called.
func NewOrphanScan(w *Writer) *OrphanScan {
	return &OrphanScan{
		writer: w, wake: make(chan struct{}, 1),
		catalog: map[batch.LogID]*control.Log{}, stored: map[batch.LogID]map[uint32]tally{}, gone: map[batch.LogID]bool{},
	}
}

// NoteLog records whether the broker's catalog lists a log.
func (s *OrphanScan) NoteLog(l *control.Log, listed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if listed {
		s.catalog[l.ID] = l
		return
	}
	delete(s.catalog, l.ID)
	if s.writer.store != nil && (l.Tiered || s.stored[l.ID] != nil) {
		delete(s.stored, l.ID) // a purge has probably deleted them
		s.gone[l.ID] = true
		wait.Signal(s.wake)
	}
}

// Repeat has the whole store listed soon.
func (s *OrphanScan) Repeat() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.whole = true
	wait.Signal(s.wake)
}

// Run makes the listings that are due, until ctx ends.
func (s *OrphanScan) Run(ctx context.Context, logger *slog.Logger) {
	daily := time.NewTicker(sweepEvery)
	defer daily.Stop()
	failed := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-daily.C:
			s.Repeat()
			continue
		case <-s.wake:
		}
		err := s.listDue(ctx)
		if err == nil || ctx.Err() != nil || notOwned(err) { // a claim calls Repeat
			failed = false
			continue
		}
		if !failed {
			logger.Warn("searching the store for unused objects failed; retrying", "error", err)
		}
		failed = true
		wait.Sleep(ctx, relistDelay)
		s.Repeat()
	}
}

func (s *OrphanScan) listDue(ctx context.Context) (err error) {
	s.mu.Lock()
	whole, logs := s.whole, sortedIDs(s.gone)
	s.whole = false
	clear(s.gone)
	s.mu.Unlock()
	switch {
	case whole:
		_, err = s.list(ctx, nil)
	case len(logs) > 0:
		_, err = s.list(ctx, logs)
	}
	return err
}

// notOwned reports whether an error lasts until an operator claims the store.
func notOwned(err error) bool {
	return errors.Is(err, tier.ErrUnclaimed) || errors.Is(err, tier.ErrOtherOwner) || errors.Is(err, tier.ErrMoved)
}

// list returns the objects of some logs, or of all if none is given, and remembers their sums.
func (s *OrphanScan) list(ctx context.Context, logs []batch.LogID) (listing, error) {
	var prefixes []string
	for _, id := range logs {
		prefixes = append(prefixes, tier.LogPrefix(id))
	}
	if len(logs) == 0 {
		prefixes = []string{""}
	}
	found := listing{}
	for _, prefix := range prefixes {
		objects, err := s.writer.list(ctx, prefix)
		if err != nil {
			return nil, err
		}
		found.add(objects)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.stored, func(id batch.LogID, _ map[uint32]tally) bool { return len(logs) == 0 || slices.Contains(logs, id) })
	for id, shards := range found {
		s.stored[id] = map[uint32]tally{}
		for shard, objects := range shards {
			s.stored[id][shard] = tallyOf(objects)
		}
	}
	return found, nil
}

func (l listing) add(objects []tier.Object) {
	for _, o := range objects {
		id, shard, ok := shardOf(o.Name)
		if !ok {
			continue
		}
		if l[id] == nil {
			l[id] = map[uint32][]tier.Object{}
		}
		l[id][shard] = append(l[id][shard], o)
	}
}

// shardOf returns the shard for which a broker has written an object. For any other name, ok is false.
func shardOf(listed string) (log batch.LogID, shard uint32, ok bool) {
	if name, kind := parseListed(listed); kind != foreign {
		return name.Log, name.Shard, true
	}
	if final, isUnfinished := tier.Unfinished(listed); isUnfinished {
		listed = final
	}
	if p, ok := tier.ParsePart(listed); ok {
		return p.Name.Log, p.Name.Shard, true
	}
	return tier.ParseDescriptionName(listed)
}

// listed returns a log's name and its number of shards. They are zero if the catalog lacks it.
func (s *OrphanScan) listed(id batch.LogID) (name string, shards int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.catalog[id]; l != nil {
		return l.FullName(), l.Shards
	}
	return "", 0
}

// Warnings describes the objects of the shards that the catalog lacks.
func (s *OrphanScan) Warnings() (all []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range sortedIDs(s.stored) {
		var sum tally
		for shard, t := range s.stored[id] {
			if l := s.catalog[id]; l == nil || (int(shard) >= l.Shards && !l.Deleted) {
				sum.objects += t.objects
				sum.bytes += t.bytes
			}
		}
		if sum.objects > 0 {
			all = append(all, fmt.Sprintf("objects in %s belong to no shard in the catalog (%d of log %s, with %d bytes): %s",
				s.writer.store, sum.objects, id, sum.bytes, recoverOrPrune))
		}
	}
	return all
}

// Unswept describes the objects of a shard that does not sweep, as after the restore of a backup from
// before its tiering or its first record. It returns "" if there are none.
func (s *OrphanScan) Unswept(led *Shard) string {
	if led.View.Load().Tiered() && led.Log.Load() != nil {
		return ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stored[led.ID][led.Log.Shard].segments == 0 {
		return ""
	}
	return straysText(s.writer.store, []string{"all in " + tier.ShardPrefix(led.ID, led.Log.Shard)})
}

func sortedIDs[V any](byLog map[batch.LogID]V) []batch.LogID {
	return slices.SortedFunc(maps.Keys(byLog), brokerapi.CompareLogs)
}
