// SPDX-License-Identifier: Apache-2.0

package shard

import "margay.dev/wire/batch"

// Generations returns where each generation in the table began, oldest first. The last row is the
// current generation, even if its opening is not written yet. The caller owns the result.
func (c *Core) Generations() []batch.GenerationStart {
	table := c.log.gens.entry().Table
	if c.log.gens.last() < c.cfg.Generation {
		table = append(table, batch.GenerationStart{Generation: c.cfg.Generation, Sequence: c.log.length, Offset: c.log.nextOffset})
	}
	return table
}
