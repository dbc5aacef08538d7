// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const (
	// removeFor is the time after which an order begins no further deletion, so that it can still report.
	removeFor = brokerapi.PruneTimeout / 2
	// maxPrunedLogs bounds the logs in a result, which must fit into a heartbeat.
	maxPrunedLogs = 100
)

// Prune is one order to list or remove the objects that no stream uses (T4).
type Prune struct {
	Order   brokerapi.PruneOrder
	Orphans *OrphanScan
	Node    string
	// Leader returns a shard if this broker leads it now, or nil.
	Leader func(control.ShardRef) *Shard
	// OnDisk returns the shards that have a directory on this broker.
	OnDisk func() ([]control.ShardRef, error)

	until  time.Time
	onDisk []control.ShardRef
	kept   map[batch.LogID]string // why duplicates were not removed
}

// Run carries out the order. ctx must have a deadline.
func (p *Prune) Run(ctx context.Context) (result brokerapi.PruneResult, err error) {
	p.until, p.kept = time.Now().Add(removeFor), map[batch.LogID]string{}
	logs := map[batch.LogID]bool{}
	for _, text := range p.Order.Logs {
		id, err := batch.ParseLogID(text)
		if err != nil {
			return result, err
		}
		logs[id] = true
	}
	if p.Order.Duplicates || p.Order.Strays || len(p.Order.Unlisted) > 0 {
		for _, id := range sortedIDs(logs) {
			if err := p.removeFromLog(ctx, id); err != nil {
				return result, err
			}
		}
	}
	found, err := p.Orphans.list(ctx, sortedIDs(logs))
	if err != nil {
		return result, err
	}
	if p.onDisk, err = p.OnDisk(); err != nil {
		return result, err
	}
	for _, ref := range p.onDisk {
		if led := p.Leader(ref); led != nil && (len(logs) == 0 || logs[ref.Log]) {
			led.sweepIfGone(found[ref.Log][ref.Shard])
		}
	}
	reported := 0
	for _, id := range sortedIDs(found) {
		leftovers := p.describe(ctx, id, found[id])
		if len(leftovers) == 0 {
			continue
		}
		if reported == maxPrunedLogs {
			result.Truncated = true
			break
		}
		reported++
		result.Leftovers = append(result.Leftovers, leftovers...)
	}
	return result, nil
}

// describe returns a log's leftovers, one for each kind that it has.
func (p *Prune) describe(ctx context.Context, id batch.LogID, stored map[uint32][]tier.Object) (all []control.TierLeftover) {
	name, shards := p.Orphans.listed(id)
	var duplicates, strays, unlisted []tier.Object
	for number, objects := range stored {
		if led := p.Leader(control.ShardRef{Log: id, Shard: number}); led != nil {
			d, s := led.unused(objects)
			if led.holdNoLostRecord(ctx, s) {
				d, s = append(d, s...), nil
			}
			duplicates, strays = append(duplicates, d...), append(strays, s...)
		} else if int(number) >= shards {
			unlisted = append(unlisted, objects...)
		}
	}
	add := func(kind string, objects []tier.Object, kept string) {
		if t := tallyOf(objects); t.objects > 0 {
			all = append(all, control.TierLeftover{LogID: id.String(), Log: name, Kind: kind, Objects: t.objects, Bytes: t.bytes, Kept: kept})
		}
	}
	add(control.LeftoverDuplicate, duplicates, p.kept[id])
	add(control.LeftoverStray, strays, "")
	add(control.LeftoverUnlisted, unlisted, p.orphaned(id, shards))
	return all
}

// orphaned returns a reason to keep a log's objects from a shard on, if files on this disk may have their rows.
func (p *Prune) orphaned(id batch.LogID, from int) string {
	if slices.ContainsFunc(p.onDisk, func(ref control.ShardRef) bool { return ref.Log == id && int(ref.Shard) >= from }) {
		return p.Node + " has files of the log: run `margay shard attach` or `margay shard drop`"
	}
	return ""
}

func (p *Prune) late() bool { return time.Now().After(p.until) }

func (p *Prune) removeFromLog(ctx context.Context, id batch.LogID) error {
	if p.late() {
		return nil
	}
	found, err := p.Orphans.list(ctx, []batch.LogID{id})
	if err != nil {
		return err
	}
	first, unlisted := p.Order.Unlisted[id.String()]
	for _, number := range slices.Sorted(maps.Keys(found[id])) {
		ref, objects := control.ShardRef{Log: id, Shard: number}, found[id][number]
		if led := p.Leader(ref); led != nil {
			err = p.removeUnused(ctx, ref, led, objects)
		} else if unlisted && int(number) >= first {
			err = p.removeUnlisted(ctx, ref, objects)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *Prune) removeUnlisted(ctx context.Context, ref control.ShardRef, objects []tier.Object) error {
	slices.Reverse(objects) // the description sorts last, and must not outlast the objects
	return p.removeWhile(ctx, objects, func() bool {
		_, shards := p.Orphans.listed(ref.Log) // an operator may recover the log meanwhile
		return int(ref.Shard) >= shards
	})
}

func (p *Prune) removeUnused(ctx context.Context, ref control.ShardRef, led *Shard, objects []tier.Object) error {
	duplicates, strays := led.unused(objects)
	if len(duplicates)+len(strays) > 0 {
		defer led.SweepSoon() // ends its warnings
	}
	leads := func() bool { return p.Leader(ref) == led } // a recovery gives strays rows, in a new generation
	for i, o := range duplicates {
		if !p.Order.Duplicates || p.late() {
			break
		}
		if err := led.checkOriginal(ctx, o); err != nil {
			p.kept[ref.Log] = fmt.Sprintf("%s may still be needed: %v", o.Name, err)
			continue
		}
		if err := p.removeWhile(ctx, duplicates[i:i+1], leads); err != nil {
			return err
		}
	}
	if p.Order.Strays {
		return p.removeWhile(ctx, strays, leads)
	}
	if !p.Order.Duplicates || !led.holdNoLostRecord(ctx, strays) {
		return nil
	}
	v, replicas := led.replicaFacts()
	if err := replicas.check(v); err != nil {
		p.kept[ref.Log] = fmt.Sprintf("%s may still be needed: %v", strays[0].Name, err)
		return nil
	}
	return p.removeWhile(ctx, strays, leads)
}

// removeWhile deletes objects in order, as long as that is permitted and time remains.
func (p *Prune) removeWhile(ctx context.Context, objects []tier.Object, permitted func() bool) error {
	const perDecision = 10 // each also costs a read of the owner
	for chunk := range slices.Chunk(objects, perDecision) {
		if p.late() || !permitted() {
			return nil
		}
		var names []string
		for _, o := range chunk {
			names = append(names, o.Name)
		}
		if err := p.Orphans.writer.deleteAll(ctx, names); err != nil {
			return err
		}
	}
	return nil
}

// unused applies [planPrune] to the shard's objects, which are sorted by name. Any goroutine may call it.
func (s *Shard) unused(objects []tier.Object) (duplicates, strays []tier.Object) {
	var files []shard.Segment
	if log := s.Log.Load(); log != nil {
		files = log.ForCore()
	}
	v := s.View.Load()
	s.mu.Lock()
	start := s.heldStart(v)
	s.mu.Unlock()
	duplicateNames, strayNames := planPrune(s.factsOf(v, files, start), v, objects)
	return withNames(objects, duplicateNames), withNames(objects, strayNames)
}

// withNames returns the objects that have one of some sorted names.
func withNames(objects []tier.Object, names []string) (found []tier.Object) {
	for _, o := range objects {
		if _, ok := slices.BinarySearch(names, o.Name); ok {
			found = append(found, o)
		}
	}
	return found
}

// sweepIfGone ends the warnings of unused objects that something else has removed. objects are all that the
// shard has in the store, sorted by name. Any goroutine may call it.
func (s *Shard) sweepIfGone(objects []tier.Object) {
	s.mu.Lock()
	unused := slices.Concat(s.swept.duplicates, s.swept.strays, s.swept.recordless)
	s.mu.Unlock()
	isGone := func(name string) bool {
		_, found := slices.BinarySearchFunc(objects, name, func(o tier.Object, name string) int { return strings.Compare(o.Name, name) })
		return !found
	}
	if slices.ContainsFunc(unused, isGone) {
		s.SweepSoon()
	}
}

// SetFollowersFlushed notes the length of the log that every other replica has flushed in this generation.
func (s *Shard) SetFollowersFlushed(length uint64) { s.followers.Store(length) }

// checkOriginal returns nil only if all replicas can do without a duplicate, and its segment has a row whose
// object is intact.
func (s *Shard) checkOriginal(ctx context.Context, duplicate tier.Object) error {
	name, _ := tier.ParseName(duplicate.Name)
	v, replicas := s.replicaFacts()
	row, err := planDuplicate(v, replicas, name)
	if err != nil {
		return err
	}
	return s.Writer.checkObject(ctx, s.nameOf(row), row.Size())
}

// replicaFacts loads the view, and then what is known of the replicas.
func (s *Shard) replicaFacts() (*shard.View, replicaFacts) {
	v := s.View.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	return v, replicaFacts{flushed: s.followers.Load(), replaced: s.heal.replaced}
}
