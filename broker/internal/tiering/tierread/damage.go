// SPDX-License-Identifier: Apache-2.0

package tierread

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"margay.dev/broker/shard"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// This file describes the failures that readers meet, and remembers the damaged objects for the status.

// storeError is a failure of the store or of an object. It does not wrap its cause. The errors of a
// directory store could pass for those of the log's own files, and a reader would then take the records for
// deleted, or the replica for damaged.
type storeError struct {
	text   string
	inline bool // see [Config.Inline]
}

func (e *storeError) Error() string { return e.text }

// failure converts the error of a read, which may be nil, and records an object that is absent.
func (a *Archive) failure(row batch.TierRow, err error) error {
	if err == nil {
		return nil
	}
	text := a.describe(row, err)
	if isAbsent(err) {
		a.noteAbsent(row, text)
	}
	return &storeError{text: text, inline: a.Cache.cfg.Inline}
}

// Report handles the error of a read that has bypassed the cache, like that of any other. It returns the
// error for the reader, and whether that will last until an operator acts.
func (a *Archive) Report(ctx context.Context, row batch.TierRow, err error) (lasting bool, _ error) {
	err = a.Cache.confirmMissing(ctx, err)
	return isAbsent(err) || errors.Is(err, tier.ErrDamaged), a.failure(row, err)
}

func (a *Archive) describe(row batch.TierRow, err error) string {
	name := tier.NameOf(a.Log, a.Shard, row)
	switch {
	case errors.Is(err, tier.ErrNotFound):
		return fmt.Sprintf("object %s is missing from the store: put it back, or %s", name, remedy)
	case errors.Is(err, tier.ErrDamaged):
		return fmt.Sprintf("object %s: %v: restore it from a backup and read it again, or %s", name, err, remedy)
	default:
		return fmt.Sprintf("the store has not delivered object %s: %v", name, err)
	}
}

// remedy is the advice for an object that cannot be put back.
const remedy = "let readers pass it with `margay tier accept-loss`"

// Warnings describes the objects of a manifest that readers have found absent or damaged.
func (a *Archive) Warnings(m *shard.Manifest) (warnings []string) {
	listed := func(name tier.Name) bool {
		row, ok := m.Row(name.From)
		return ok && tier.NameOf(a.Log, a.Shard, row) == name
	}
	for _, name := range a.Cache.Damaged() {
		if listed(name) {
			warnings = append(warnings, fmt.Sprintf("object %s is damaged: restore it from a backup and read it again, or %s", name, remedy))
		}
	}
	for name, x := range a.Cache.absent.all() {
		if listed(name) {
			warnings = append(warnings, x.warning)
		}
	}
	slices.Sort(warnings)
	return warnings
}

// maxDamaged bounds the damaged objects that are remembered, and the absent ones. Further objects are named
// only in errors and in the log.
const maxDamaged = 1024

// noteDamage records the result of a fetch. The caller holds mu.
func (c *Cache) noteDamage(p *piece) {
	name := p.object.name
	at, known := c.damaged[name]
	switch {
	case errors.Is(p.err, tier.ErrDamaged) && (known || len(c.damaged) < maxDamaged):
		if c.damaged == nil {
			c.damaged = map[tier.Name]int64{}
		}
		c.damaged[name] = p.position + int64(len(p.data))
	case p.err == nil && known && p.position <= at && at < p.position+p.size: // it has been restored
		delete(c.damaged, name)
	}
}

// Damaged returns the objects in which a fetch has found damage that no later one has read intact. They may
// have been deleted since.
func (c *Cache) Damaged() []tier.Name {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.damaged))
}
