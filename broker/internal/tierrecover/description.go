// SPDX-License-Identifier: Apache-2.0

package tierrecover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const (
	descriptionFormat   = 1
	maxDescriptionBytes = 1 << 20
	describedOpenings   = 256 // the latest ones; they must reach back to the newest object
)

// description holds what a shard's objects lack. See docs/formats/object.md.
type description struct {
	Format   int         `json:"format"`
	Owner    tier.Owner  `json:"owner"`
	Written  time.Time   `json:"written"`
	Log      control.Log `json:"log"`
	Start    position    `json:"start"`
	End      position    `json:"end"`
	Openings []opening   `json:"openings"`
}

type position struct {
	Sequence uint64 `json:"sequence"`
	Offset   uint64 `json:"offset"`
}

type opening struct {
	Generation uint64 `json:"generation"`
	position
}

func describe(l *control.Log, v *shard.View, owner tier.Owner, now time.Time) description {
	lineage := v.Lineage()
	d := description{Format: descriptionFormat, Owner: owner, Written: now.UTC(), Log: *l, Start: position(v.Start), End: position(lineage.End)}
	for _, g := range lineage.Openings[max(len(lineage.Openings)-describedOpenings, 0):] {
		d.Openings = append(d.Openings, opening{g.Generation, position{g.Sequence, g.Offset}})
	}
	return d
}

func (d *description) extent() extent {
	e := extent{start: shard.LogStart(d.Start), Lineage: shard.Lineage{End: shard.LogStart(d.End)}}
	for _, g := range d.Openings {
		e.Openings = append(e.Openings, batch.GenerationStart{Generation: g.Generation, Sequence: g.Sequence, Offset: g.Offset})
	}
	return e
}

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
	case d.Format > descriptionFormat:
		return nil, fmt.Errorf("read %s from %s: a later release has written it, in format %d", name, store, d.Format)
	case !parsed || !d.valid(ref.Log):
		return nil, nil
	}
	return &d, nil
}

func (d *description) valid(id batch.LogID) bool {
	ordered := d.Start.Sequence <= d.End.Sequence && d.Start.Offset <= d.End.Offset
	return ordered && d.Log.ID == id && !d.Log.System() && len(d.Log.ValidateFor(control.MaxReplicas)) == 0
}
