// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"errors"
	"math"
	"slices"
	"strings"

	"margay.dev/broker/shard"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// This file decides which objects are deleted. It does no I/O.

// sweepFacts is what a leader knows when it begins a sweep. None of its uploads is in flight.
type sweepFacts struct {
	log        batch.LogID
	shard      uint32
	generation uint64
	// start is the sequence of the log's start, or a lower one that a backup still needs. A majority must
	// have flushed that start and the leader's opening.
	start uint64
	// vouched is set if the log cannot have been deleted without this broker's knowledge.
	vouched bool
	rows    []batch.TierRow
	files   []shard.Segment
	lineage shard.Lineage
	passed  []batch.TierRow // rows of this leader that the log's start has passed, and that are not yet swept
}

// sweepPlan is the result of [planSweep]. The lists hold names in the store.
type sweepPlan struct {
	remove  []string
	heal    []batch.TierRow // rows with a file whose objects are absent, or have another size
	missing []string        // such objects of rows without a file
	// strays are objects that are not known to be a segment of the log. They may hold the only copy of
	// records that a forced promotion has lost.
	strays []string
	// duplicates are earlier leaders' objects without a row, for segments that a row or a file holds.
	duplicates []string
	// recordless replaces strays if a sweep has read them; see [Shard.holdNoLostRecord].
	recordless []string
	// again is the lowest start at which another sweep would have a different result.
	again  uint64
	marked bool // some markers remain
}

// span is the sequences of a segment.
type span struct{ from, to uint64 }

// planSweep compares a shard's objects with its log. An object is removed only because the log's start has
// passed it, never because it lacks a row. That start says nothing about the objects of another history.
func planSweep(f sweepFacts, objects []tier.Object) sweepPlan {
	plan := sweepPlan{again: math.MaxUint64}
	known := map[span]bool{}
	for _, r := range f.rows {
		known[span{r.FromSequence, r.ToSequence}] = true
	}
	for _, s := range f.files {
		known[span{s.BaseSequence, s.NextSequence}] = true
	}
	hasRow := map[tier.Name]bool{}
	for _, r := range slices.Concat(f.passed, f.rows) {
		hasRow[tier.NameOf(f.log, f.shard, r)] = true
	}
	sizes := map[tier.Name]int64{}
	for _, o := range objects {
		name, kind := parseListed(o.Name)
		inHistory := hasRow[name] || name.Generation == f.generation || f.lineage.Covers(name.Generation, name.To)
		switch {
		case isStrayPart(&f, o.Name):
			plan.strays = append(plan.strays, o.Name)
		case kind == foreign || name.Log != f.log || name.Shard != f.shard: // not ours to judge
		case name.Generation > f.generation:
			// This leader is deposed. After a forced promotion, the sequences may be used again.
		case kind == unfinished: // no row refers to it, and an upload that still writes it only fails
			plan.remove = append(plan.remove, o.Name)
		case kind == whole && !inHistory:
			plan.strays = append(plan.strays, o.Name)
		case name.To <= f.start:
			plan.remove = append(plan.remove, o.Name)
		case kind == marker && f.vouched: // the log has outlived the marked records
			plan.remove = append(plan.remove, o.Name)
		case kind == marker:
			plan.marked = true
		default:
			sizes[name] = o.Size
			plan.again = min(plan.again, name.To)
			switch {
			case hasRow[name]:
			case !known[span{name.From, name.To}]:
				plan.strays = append(plan.strays, o.Name)
			case name.Generation < f.generation: // this leader's own may yet get a row
				plan.duplicates = append(plan.duplicates, o.Name)
			}
		}
	}
	for _, r := range f.rows {
		plan.again = min(plan.again, r.ToSequence)
		switch name := tier.NameOf(f.log, f.shard, r); {
		case sizes[name] == r.Size():
		case hasFile(f.files, r):
			plan.heal = append(plan.heal, r)
		default:
			plan.missing = append(plan.missing, name.String())
		}
	}
	return plan
}

// planPrune returns the objects that an operator may remove from a shard. Uploads may be in flight. The
// caller must load the objects, the files and the view in that order, which is the order in which a segment
// passes through them.
func planPrune(f sweepFacts, v *shard.View, objects []tier.Object) (duplicates, strays []string) {
	plan := planSweep(f, objects)
	return plan.duplicates, slices.DeleteFunc(plan.strays, func(listed string) bool {
		name, _ := tier.ParseName(listed)
		held := f.start < name.To && name.To <= v.Start.Sequence // a backup may have its row
		// Only this leader's objects can still get a row, and only while their batches are in its files.
		uploading := name.Generation == f.generation && name.To > v.LocalStart().Sequence
		return held || uploading
	})
}

// replicaFacts tells whether every replica has left a duplicate behind. Both fields are lengths of the log.
type replicaFacts struct {
	flushed  uint64 // what every follower has flushed in this generation
	replaced uint64 // see [heals.replaced]; it must be loaded after the view
}

// planDuplicate returns the row that makes an earlier leader's object unnecessary, or else the reason to keep
// the object. The caller must also find the row's object intact.
func planDuplicate(v *shard.View, replicas replicaFacts, duplicate tier.Name) (batch.TierRow, error) {
	row, hasRow := v.Manifest.Row(duplicate.From)
	switch {
	case !hasRow || row.ToSequence < duplicate.To: // its upload may be repeated, or its loss was accepted
		return row, errors.New("the stream has no other object with its records")
	case tier.NameOf(duplicate.Log, duplicate.Shard, row) == duplicate: // since the duplicates were chosen
		return row, errors.New("the stream now uses it")
	}
	return row, replicas.check(v)
}

// check returns nil if no replica can refer to an object that has no row in v.
func (replicas replicaFacts) check(v *shard.View) error {
	if replicas.flushed <= openingOf(v) || replicas.flushed < replicas.replaced {
		// That replica may have an uncommitted or replaced row for it, which a forced promotion commits.
		return errors.New("a replica is down or behind, and may still refer to it")
	}
	return nil
}

// openingOf returns the sequence of the leader's opening. If that is not committed, it returns the
// high-water mark.
func openingOf(v *shard.View) uint64 {
	history := v.Lineage()
	if n := len(history.Openings); n > 0 && history.Generation() == v.Generation {
		return min(history.Openings[n-1].Sequence, v.Mark)
	}
	return v.Mark
}

// planPurge divides the objects of a deleted log. It ignores what no broker can have written.
func planPurge(objects []tier.Object) (remove, keep []string) {
	marked := map[tier.Name]bool{}
	for _, o := range objects {
		if name, kind := parseListed(o.Name); kind == marker {
			marked[name] = true
		}
		// Descriptions go first, so that a log that is half deleted is not offered for recovery.
		if _, _, ok := tier.ParseDescriptionName(o.Name); ok {
			remove = append(remove, o.Name)
		}
	}
	for _, o := range objects {
		switch name, kind := parseListed(o.Name); {
		case isPart(o): // it needs no marker, because its segment stays on the disks until it has an object
			remove = append(remove, o.Name)
		case kind == foreign, kind == marker: // a marker must also stop the other brokers
		case kind == whole && marked[name]:
			keep = append(keep, o.Name)
		default:
			remove = append(remove, o.Name)
		}
	}
	return remove, keep
}

// markerSuffix follows an object's name in the name of its marker.
//
// A broker without contact to the control plane keeps serving a log that is deleted meanwhile. The
// deletion does not cover the records that it acknowledges then (S11), and the store may hold their only
// copy. So each object that is uploaded without contact first gets a marker, which makes every broker's
// purge keep it. A sweep removes the markers once the log is known to exist.
const markerSuffix = ".unconfirmed"

// listedKind is what a listed name is to the object that it names.
type listedKind uint8

const (
	foreign listedKind = iota // no broker has written it
	whole
	marker
	unfinished // incomplete upload of the object or its marker
)

func parseListed(listed string) (tier.Name, listedKind) {
	final, isUnfinished := tier.Unfinished(listed)
	if isUnfinished {
		listed = final
	}
	listed, isMarker := strings.CutSuffix(listed, markerSuffix)
	switch name, ok := tier.ParseName(listed); {
	case !ok:
		return name, foreign
	case isUnfinished:
		return name, unfinished
	case isMarker:
		return name, marker
	default:
		return name, whole
	}
}
