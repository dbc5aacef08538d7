// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"maps"
	"slices"

	"margay.dev/wire/control"
)

// SetReadOnly passes an order, or the zero value, to all present and future shards. It reports whether
// that is a change. Only one goroutine may call it.
func (p *Pool) SetReadOnly(order control.ReadOnly) (changed bool) {
	if was := p.readOnly(); was.Version == order.Version && was.NewSite == order.NewSite {
		return false
	}
	p.cfg.Shards.ReadOnly.Store(&order)
	for _, r := range p.all() {
		r.wake.Signal()
	}
	return true
}

// Drained returns the version of the order, if every shard that a replica leads has committed its last
// change under it. Otherwise it returns zero. It does not touch the disk.
func (p *Pool) Drained() (version uint64) {
	// The order first: a shard that the loop below misses has run no round yet, and so will see it.
	version = p.readOnly().Version
	if version == 0 {
		return 0
	}
	for _, r := range p.all() {
		if !r.drainedUnder(version) {
			return 0
		}
	}
	return version
}

func (p *Pool) readOnly() control.ReadOnly {
	if order := p.cfg.Shards.ReadOnly.Load(); order != nil {
		return *order
	}
	return control.ReadOnly{}
}

func (p *Pool) all() []*Replica {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Values(p.replicas))
}

func (r *Replica) drainedUnder(version uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.shard == nil || r.shard.DrainedUnder(version)
}
