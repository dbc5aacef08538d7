// SPDX-License-Identifier: Apache-2.0

package tierread

import (
	"errors"
	"maps"
	"slices"

	"margay.dev/storage/tier"
)

// This file remembers the damaged objects that readers have met, so that the status can name them.

// maxDamaged bounds that memory. Further objects are named only in errors and in the log.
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
