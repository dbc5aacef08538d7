// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// sightings holds what one instance has last seen of each broker: [control.EventUp] or [control.EventDown].
type sightings map[string]string

// recordPresence records the brokers that have gone down or returned since before, and returns the
// argument of its next call.
//
// An instance records only changes in its own view. Two instances on different sides of a partition
// would otherwise contradict each other in every round.
func (c *Coordinator) recordPresence(ctx context.Context, before sightings) sightings {
	var now sightings
	var due bool
	c.store.Cached(func(st *store.State) {
		now = c.sight(st, before)
		due = len(presenceEvents(st, before, now)) > 0
	})
	if !due {
		return now
	}
	err := c.store.Transact(ctx, func(tx *store.Tx) error {
		for _, e := range presenceEvents(tx.State, before, now) {
			tx.Record(e)
		}
		return nil
	})
	if err != nil {
		return before // the next round tries again, and the status reports a catalog that takes no writes
	}
	return now
}

// sight returns the brokers' present states. One that is neither up nor known to be down keeps its state.
func (c *Coordinator) sight(st *store.State, before sightings) sightings {
	all, now := c.fleet(), sightings{}
	for id, b := range c.presence(st, all, all.live(st)) {
		switch {
		case b.Up:
			now[id] = control.EventUp
		case b.Down:
			now[id] = control.EventDown
		default:
			now[id] = before[id]
		}
	}
	return now
}

// presenceEvents returns the changes that no instance has recorded yet.
func presenceEvents(st *store.State, before, now sightings) (events []control.Event) {
	for _, id := range slices.Sorted(maps.Keys(now)) {
		if now[id] == before[id] || now[id] == recordedPresence(st, id, before[id]) {
			continue
		}
		message := id + " is up again"
		if now[id] == control.EventDown {
			message = id + " is down: it sends no heartbeats, and the other brokers cannot reach it"
		}
		events = append(events, control.Event{Kind: now[id], Node: id, Message: message})
	}
	return events
}

// recordedPresence returns a broker's state according to the timeline. Old events are deleted, so if the
// timeline has none, the instance's own last sighting decides.
func recordedPresence(st *store.State, node, sighted string) string {
	for _, e := range slices.Backward(st.Events) {
		if e.Node != node {
			continue
		}
		switch e.Kind {
		case control.EventDown, control.EventUp:
			return e.Kind
		case control.EventRemoved: // the earlier events are about another broker of that name
			return control.EventUp
		}
	}
	return cmp.Or(sighted, control.EventUp)
}

// keptEvents turns the brokers' reports of additions to lost/ into events. Heartbeats repeat each
// report, so it remembers those that it has handled.
type keptEvents struct{ handled map[brokerapi.Loss]bool }

func (k *keptEvents) record(ctx context.Context, c *Coordinator) error {
	var fresh []brokerapi.Loss
	var reported map[brokerapi.Loss]bool
	all := c.fleet()
	for _, node := range slices.Sorted(maps.Keys(all)) {
		for _, loss := range all[node].Kept {
			if reported == nil {
				reported = map[brokerapi.Loss]bool{}
			}
			loss.Node = node
			if reported[loss] = true; !k.handled[loss] {
				fresh = append(fresh, loss)
			}
		}
	}
	if len(fresh) > 0 {
		err := c.store.Transact(ctx, func(tx *store.Tx) error {
			for _, loss := range fresh {
				event := control.Event{
					Kind: control.EventKept, Node: loss.Node, Shard: &loss.Shard.Shard,
					Generation: tx.Shards[loss.Shard].Generation, Message: loss.Node + ": " + loss.Reason,
				}
				if l, known := tx.Logs[loss.Shard.Log]; known { // a deleted log may have left the catalog
					event.Log = l.FullName()
				}
				// Another instance may have recorded it.
				if !slices.ContainsFunc(tx.Events, func(e control.Event) bool { return e.Message == event.Message && e.Log == event.Log }) {
					tx.Record(event)
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	k.handled = reported
	return nil
}
