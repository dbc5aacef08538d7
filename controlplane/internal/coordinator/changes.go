// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"margay.dev/controlplane/election"
	"margay.dev/controlplane/internal/placement"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

// maxShardEvents bounds the events of one kind in one commit; the rest are summarized.
const maxShardEvents = 32

// reassign stores the assignments that decide returns in one commit, together with their events.
func (c *Coordinator) reassign(ctx context.Context, decide func(*store.Tx) ([]election.Decision, error)) error {
	var t tally
	err := c.store.Transact(ctx, func(tx *store.Tx) error {
		decisions, err := decide(tx)
		t = tally{kinds: map[string]uint64{}}
		for _, d := range decisions {
			tx.Assign(d.Assignment)
			t.add(tx.State, d)
		}
		t.summarize()
		for _, event := range t.events {
			if event.Kind != "" {
				tx.Record(event)
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	c.Opened.Add(t.kinds[control.EventElection])
	c.Elected.Add(t.kinds[control.EventElected])
	c.Forced.Add(t.kinds[control.EventForced])
	c.Moved.Add(t.moved)
	for _, event := range t.events {
		log := c.log
		if event.Shard != nil {
			log = log.With("log", event.Log, "shard", *event.Shard, "generation", event.Generation)
		}
		log.Info("shard assignment changed", "kind", event.Kind, "detail", event.Message)
	}
	return nil
}

// tally describes the changes of one commit. The steps within a move have no kind. They are only
// logged, because they would soon displace everything else from the timeline.
type tally struct {
	events []control.Event
	kinds  map[string]uint64
	moved  uint64
}

func (t *tally) add(st *store.State, d election.Decision) {
	a, old, l := d.Assignment, st.Shards[d.Assignment.Ref()], st.Logs[d.Assignment.Log]
	e := control.Event{Log: l.FullName(), Shard: &a.Shard, Generation: a.Generation}
	set, was := placement.Set(a), placement.Set(old.Assignment)
	// The catalog hears of an election among replicas when it is over, and records both of its events.
	// The broker of a single copy starts a generation whenever it opens the shard, which is no election.
	learned := a.Elects() && a.Leader != "" && a.Generation > old.Generation
	if learned && (a.Replication != nil || a.Leader != old.Leader) {
		if old.Leader != "" {
			t.record(e, control.EventElection, old.Leader, fmt.Sprintf("generation %d of leader %s ended", old.Generation, old.Leader))
		}
		t.record(e, control.EventElected, a.Leader, d.Reason)
	}
	var kind, node string
	switch {
	case set.Forced && set.Version != was.Version:
		kind, node = control.EventForced, set.Members[0]
	case set.Move != was.Move:
		if kind = control.EventMove; set.Move == nil {
			t.moved++
		}
	case !a.Elects() && a.Generation > old.Generation: // a single node recovers the shard from its store
		kind, node = control.EventElection, old.Leader
	case len(set.Lost) > len(was.Lost):
		kind = control.EventLost
	case learned:
		return
	}
	t.record(e, kind, node, d.Reason)
}

func (t *tally) record(e control.Event, kind, node, message string) {
	e.Kind, e.Node, e.Message = kind, node, message
	if t.kinds[kind]++; t.kinds[kind] <= maxShardEvents {
		t.events = append(t.events, e)
	}
}

func (t *tally) summarize() {
	for _, kind := range slices.Sorted(maps.Keys(t.kinds)) {
		if n := t.kinds[kind]; n > maxShardEvents {
			t.events = append(t.events, control.Event{Kind: kind, Message: fmt.Sprintf("and %d more shards", n-maxShardEvents)})
		}
	}
}
