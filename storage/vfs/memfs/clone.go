// SPDX-License-Identifier: Apache-2.0

package memfs

import (
	"maps"
	"slices"
)

// Clone returns a copy of the file system as the death of the process would leave it. Readers see the same
// data, and a later [FS.Crash] can still lose what is unflushed. The copy has the same capacity, no locks
// and zeroed statistics.
func (m *FS) Clone() *FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := cloner{to: New(m.rng), nodes: map[*node]*node{}, dirs: map[*directory]*directory{}}
	c.to.capacity = m.capacity
	c.to.root = c.node(m.root)
	for _, pending := range m.pending {
		copied := &change{}
		for _, step := range pending.steps {
			step = slices.Clone(step)
			for i, e := range step {
				step[i] = entry{c.dir(e.dir), e.name, c.node(e.node)}
			}
			copied.steps = append(copied.steps, step)
		}
		c.to.pending = append(c.to.pending, copied)
	}
	return c.to
}

// cloner copies each node and directory once, however many names and changes refer to it.
type cloner struct {
	to    *FS
	nodes map[*node]*node
	dirs  map[*directory]*directory
}

func (c cloner) node(n *node) *node {
	if n == nil || c.nodes[n] != nil {
		return c.nodes[n]
	}
	copied := &node{links: n.links}
	c.nodes[n] = copied
	if n.dir != nil {
		copied.dir = c.dir(n.dir)
	} else {
		copied.file = n.file.clone()
		c.to.recount(copied)
	}
	return copied
}

func (c cloner) dir(d *directory) *directory {
	if c.dirs[d] != nil {
		return c.dirs[d]
	}
	copied := newDir().dir
	c.dirs[d] = copied
	for name, n := range d.entries {
		copied.entries[name] = c.node(n)
	}
	for name, n := range d.durable {
		copied.durable[name] = c.node(n)
	}
	return copied
}

func (f *file) clone() *file {
	copied := *f
	copied.blocks, copied.durableBlocks = maps.Clone(f.blocks), maps.Clone(f.durableBlocks)
	copied.dirty, copied.inFlight = maps.Clone(f.dirty), maps.Clone(f.inFlight)
	copied.resizes = slices.Clone(f.resizes)
	copied.counted = 0
	for i := range f.dirty { // only these are changed in place
		own := *f.blocks[i]
		copied.blocks[i] = &own
	}
	return &copied
}
