// SPDX-License-Identifier: Apache-2.0

package group

import (
	"cmp"
	"slices"
)

// awakeGroups lists the active groups that a step must visit. A shard may have thousands of filtered groups
// whose consumers wait, and a message must cost only as much as the groups that select it.
//
// The rule: an active group is awake unless it is [Group.idle]. Only a turn puts a group to sleep, after it
// has served it. Whatever can end that state must call [Group.wake], or the group would stall:
//
//   - The router gives the group a message, or queues it for routing.
//   - An entry of the group is applied.
//   - The group reloads or is inspected, or a consumer joins or leaves.
//   - The shard rolls back, or its log turns out to be unreadable. That wakes every group.
//
// A needless wake costs one visit. The list is in the order of activation, so sleep changes neither the order
// of deliveries nor which group gets a shared resource first.
type awakeGroups struct {
	list        []*Group
	activations uint64 // groups activated so far; see work.activation
}

// idle reports whether an active group has nothing to do, however much time passes. A group without a filter
// never is, because it gets every message.
func (g *Group) idle() bool {
	w := g.work
	l := &w.loader
	switch {
	case !g.routes.counted || g.routes.queued: // the router does not feed it as messages commit
		return false
	case !g.attended(): // a turn must deactivate it
		return false
	case g.passed.low != endless || len(g.parked) > 0: // a message is outstanding
		return false
	case w.claims.byOffset.len() > 0 || len(g.freed) > 0: // a claim or a key has yet to be released
		return false
	case !w.backlog.idle() || w.backlog.later.len() > 0 || len(w.backlog.suspects) > 0: // stale items remain
		return false
	case !l.loaded || l.parkedOnly || g.scanner.running():
		return false
	case l.reloadAt != 0 || l.pollAt != 0 || l.scanAfter > g.env.asOf: // a timer is set
		return false
	case l.damage != nil || g.env.log.damage != nil: // its consumers are yet to be removed
		return false
	}
	return w.dispatcher.revision == g.revision // otherwise a notice is due
}

// wake makes the turns visit a group, if it is active.
func (g *Group) wake() {
	w := g.work
	if w == nil || w.awake {
		return
	}
	w.awake = true
	w.dispatcher.deliveredAt = g.env.asOf // it had nothing to deliver until now
	a := &g.env.awake
	at, _ := slices.BinarySearchFunc(a.list, w.activation, func(x *Group, activation uint64) int {
		return cmp.Compare(x.work.activation, activation)
	})
	a.list = slices.Insert(a.list, at, g)
}

// wakeAll wakes every active group.
func (r *registry) wakeAll() {
	for _, g := range r.active {
		g.wake()
	}
}

// remove must precede the end of a group's delivery state.
func (a *awakeGroups) remove(g *Group) {
	a.list = slices.DeleteFunc(a.list, func(x *Group) bool { return x == g })
}

// dropIdle puts the idle groups to sleep, after a turn has served them.
func (a *awakeGroups) dropIdle() {
	a.list = slices.DeleteFunc(a.list, func(g *Group) bool {
		g.work.awake = g.suspended() || !g.idle() // a suspended group has not been served
		return !g.work.awake
	})
}
