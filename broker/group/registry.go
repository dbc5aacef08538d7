// SPDX-License-Identifier: Apache-2.0

package group

import (
	"cmp"
	"maps"
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// registry indexes a shard's groups and manages their life cycle.
type registry struct {
	env      *env
	byID     map[uint64]*Group
	byName   map[string]*Group
	active   []*Group // groups with delivery state: consumed or recently inspected
	deleting []*Group // deleted by an entry that is not committed
}

// applyGroup creates, changes or removes a group.
func (r *registry) applyGroup(e batch.Group) {
	switch g := r.byID[e.ID]; {
	case g != nil && e.Removed:
		r.remove(g)
	case g != nil:
		g.apply(e, false)
	case !e.Removed:
		g = &Group{env: r.env}
		g.state = state{undo: groupUndo{g}, id: e.ID, name: e.Name, created: e.Created}
		g.begin(e)
		g.suspend()
		r.put(g)
	}
}

func (r *registry) put(g *Group) {
	r.byID[g.id], r.byName[g.name] = g, g
	r.env.router.changed(g)
	r.env.undo.note(g, func() {
		g.charge(usage{})
		delete(r.byID, g.id)
		delete(r.byName, g.name)
		r.env.router.changed(g)
	})
}

func (r *registry) remove(g *Group) {
	delete(r.byID, g.id)
	delete(r.byName, g.name)
	r.env.calls.removed(g)
	g.unfollow()
	r.env.router.changed(g)
	r.env.undo.note(g, func() {
		r.byID[g.id], r.byName[g.name] = g, g
		r.env.router.changed(g)
	})
}

func (r *registry) delete(g *Group) {
	e := g.entry()
	e.Removed = true
	g.endAll()
	r.env.record(e)
	r.applyGroup(e)
	was := g.stableAt
	g.suspend()
	r.deleting = append(r.deleting, g)
	r.env.undo.note(g, func() { g.stableAt, r.deleting = was, r.deleting[:len(r.deleting)-1] })
}

// finishDeletions removes the consumers of groups whose deletion is committed. That ends them
// permanently, so it must not happen while a failed write or a failover can restore the group.
func (r *registry) finishDeletions() {
	for len(r.deleting) > 0 && r.deleting[0].stableAt <= r.env.mark {
		g := r.deleting[0]
		r.deleting = slices.Delete(r.deleting, 0, 1)
		if g.work != nil {
			r.env.fx.Gone = append(r.env.fx.Gone, g.work.dispatcher.removeConsumers()...)
			r.deactivate(g)
		}
		g.charge(usage{})
		g.reportAbandoned()
	}
}

func (r *registry) named(name string) (*Group, *code.Error) {
	if g := r.byName[name]; g != nil {
		return g, nil
	}
	return nil, code.New(code.NotFound, "the log has no group %q: create it first", name)
}

// activate wakes a group, and creates its delivery state if it has none.
func (r *registry) activate(g *Group) {
	if g.work != nil {
		g.wake()
		return
	}
	g.work = newWork(g)
	r.env.awake.activations++
	g.work.activation = r.env.awake.activations
	r.active = append(r.active, g)
	g.reload()
}

// deactivate frees a group's delivery state unless it has consumers or was recently inspected.
func (r *registry) deactivate(g *Group) {
	if w := g.work; w == nil || len(w.dispatcher.consumers) > 0 || (w.lookedAt != 0 && r.env.asOf < w.lookedAt+LookKept) {
		return
	}
	r.env.awake.remove(g)
	g.work = nil
	g.charge(g.usage())
	r.active = slices.DeleteFunc(r.active, func(x *Group) bool { return x == g })
}

// dropUncreated deactivates groups whose creation was rolled back. Pending joins fail with the same
// rollback.
func (r *registry) dropUncreated() {
	r.active = slices.DeleteFunc(r.active, func(g *Group) bool {
		if r.byID[g.id] == g || slices.Contains(r.deleting, g) {
			return false
		}
		g.work.dispatcher.removeConsumers()
		r.env.awake.remove(g)
		g.work = nil
		return true
	})
}

// inOrder returns the groups sorted by ID, so that results do not depend on map order.
func (r *registry) inOrder() []*Group {
	out := slices.AppendSeq(make([]*Group, 0, len(r.byID)), maps.Values(r.byID))
	slices.SortFunc(out, func(a, b *Group) int { return cmp.Compare(a.id, b.id) })
	return out
}
