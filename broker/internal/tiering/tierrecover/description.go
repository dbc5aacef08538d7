// SPDX-License-Identifier: Apache-2.0

package tierrecover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const (
	descriptionFormat = 1
	// skipsFormat replaces it if the shard may have skips. All numbers are read alike.
	skipsFormat = 2
	// sharedIDsFormat replaces both if the objects may hold what [control.FormatSharedIDs] permits.
	sharedIDsFormat = 3

	maxDescriptionBytes = 1 << 20
	describedOpenings   = 256 // the latest ones; they must reach back to the newest object
	maxEarlier          = 8
)

// description holds what a shard's objects lack. See docs/formats/object.md.
type description struct {
	Format  int         `json:"format"`
	Owner   tier.Owner  `json:"owner"`
	Written time.Time   `json:"written"`
	Log     control.Log `json:"log"`
	span
	// Earlier keeps the starts of the histories that a forced promotion or a restore may have ended, oldest first.
	Earlier []span `json:"earlier,omitempty"`
	// Former holds the limits of the store's earlier owners, until those of Log are as high.
	Former *limits `json:"former_limits,omitempty"`
}

// span is the stored form of an [extent].
type span struct {
	Start    position  `json:"start"`
	End      position  `json:"end"`
	Openings []opening `json:"openings"`
}

type position struct {
	Sequence uint64 `json:"sequence"`
	Offset   uint64 `json:"offset"`
}

type opening struct {
	Generation uint64 `json:"generation"`
	position
}

func spanOf(v *shard.View) span {
	lineage := v.Lineage()
	d := span{Start: position(v.Start), End: position(lineage.End)}
	for _, g := range lineage.Openings[max(len(lineage.Openings)-describedOpenings, 0):] {
		d.Openings = append(d.Openings, opening{g.Generation, position{g.Sequence, g.Offset}})
	}
	return d
}

func (d span) extent() extent {
	e := extent{start: shard.LogStart(d.Start), End: shard.LogStart(d.End)}
	for _, g := range d.Openings {
		e.Openings = append(e.Openings, batch.GenerationStart{Generation: g.Generation, Sequence: g.Sequence, Offset: g.Offset})
	}
	return e
}

// spans returns all histories that d knows of, oldest first. d may be nil.
func (d *description) spans() []span {
	if d == nil {
		return nil
	}
	return append(slices.Clone(d.Earlier), d.span)
}

// keptBy returns those of d's histories that a log's description repeats. d may be nil.
//
// Even one that the log continues may have gone on differently, because new records are not described. Such
// a history is only the first to be left out.
func (d *description) keptBy(log shard.Lineage) []span {
	kept := d.spans()
	for len(kept) > maxEarlier {
		i := max(slices.IndexFunc(kept, func(s span) bool { return extent{Lineage: log}.continues(s.extent()) }), 0)
		kept = slices.Delete(kept, i, i+1)
	}
	return kept
}

// sharesIDs reports whether the objects may need [control.FormatSharedIDs]. d may be nil.
func (d *description) sharesIDs() bool { return d != nil && d.Format >= sharedIDsFormat }

// supersedes reports whether d has later settings than other, which may be nil.
func (d *description) supersedes(other *description) bool {
	switch {
	case other == nil:
		return true
	case d.Owner == other.Owner && d.Log.Version != other.Log.Version: // a broker's catalog may lag
		return d.Log.Version > other.Log.Version
	}
	return d.Written.After(other.Written) // each catalog counts its own versions
}

// readDescription returns nil if the shard has none, or a damaged one. Its records do not depend on it.
func readDescription(ctx context.Context, store tier.Store, ref control.ShardRef) (*description, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	name := tier.DescriptionName(ref.Log, ref.Shard)
	data, err := store.Get(ctx, name, 0, maxDescriptionBytes)
	if err != nil && !errors.Is(err, tier.ErrNotFound) {
		return nil, err
	}
	var d description
	parsed := json.Unmarshal(data, &d) == nil
	switch {
	case d.Format > sharedIDsFormat:
		return nil, fmt.Errorf("read %s from %s: a later release has written it, in format %d", name, store, d.Format)
	case !parsed || !d.valid(ref.Log):
		return nil, nil
	}
	return &d, nil
}

func (d *description) valid(id batch.LogID) bool {
	ordered := !slices.ContainsFunc(d.spans(), func(s span) bool { return s.Start.Sequence > s.End.Sequence || s.Start.Offset > s.End.Offset })
	return ordered && d.Log.ID == id && !d.Log.System() && len(d.Log.ValidateFor(control.MaxReplicas)) == 0
}
