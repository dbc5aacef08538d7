// SPDX-License-Identifier: Apache-2.0

package txnservice

import (
	"context"
	"sync"
	"time"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/txn"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// This file watches the slots that stay open on this broker, and asks their coordinators to end them.

const (
	// overdueInterval is how often the slots that are still open ask their coordinators.
	overdueInterval = 10 * time.Second
	// overrunInterval is how often the shards are checked for transactions that keep too much of them.
	overrunInterval = 500 * time.Millisecond
)

// Run serves the other listeners and watches the open slots, until ctx ends.
func (t *Service) Run(ctx context.Context) {
	t.Broker.HandleListenerCalls(t.serveListener)
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() { inRounds(ctx, overrunInterval, t.abortOverrun) })
	inRounds(ctx, overdueInterval, t.resolveOverdue)
}

// inRounds calls round with its previous result after each pause, until ctx ends.
func inRounds(ctx context.Context, interval time.Duration, round func(context.Context, slotSet) slotSet) {
	for slots := (slotSet{}); wait.Sleep(ctx, interval); {
		slots = round(ctx, slots)
	}
}

type slotSet = map[openSlot]bool

// abortOverrun aborts the transactions that keep too much of a log from being deleted, and returns them.
// It spares those that did not in the last round, because a short one ends by itself.
func (t *Service) abortOverrun(ctx context.Context, before slotSet) slotSet {
	if !t.enabled.Load() {
		return nil
	}
	overrun := slotSet{}
	unreachable := map[uint32]bool{} // coordinators' shards whose call failed; each attempt may take seconds
	for _, p := range t.Broker.OverrunTransactions(ctx) {
		s, ok := t.partitionSlot(p)
		if !ok {
			continue
		}
		overrun[s] = true
		if !before[s] || unreachable[s.id.Shard()] {
			continue
		}
		standing, err := t.callListener(ctx, listenerCall{ID: s.id, Change: s.call.Change, Expire: true})
		unreachable[s.id.Shard()] = err != nil
		if err == nil && standing.Aborts() {
			t.Report("a Kafka transaction is aborted before its timeout, because it keeps a topic from deleting old records: "+
				"commit more often, raise retention.bytes or add disk space",
				"tenant", s.id.Tenant, "namespace", s.id.Namespace, "transactional_id", s.id.Group,
				"topic", s.call.Participant.Topic, "partition", p.Shard.Shard)
		}
	}
	return overrun
}

// openSlot is a transaction that a participant on this broker has not seen the end of.
type openSlot struct {
	id   groupstore.Name // the transactional id, with its tenant and namespace
	call txn.Call        // the coordinator's call that opened this slot
}

// resolveOverdue asks for the outcome of each slot that was already open in the last round, and returns
// the slots that are open now. A coordinator ends its slots by itself. It forgets one only if a restore or
// a forced promotion rolls either of them back, and the slot would then hold back retention forever.
func (t *Service) resolveOverdue(ctx context.Context, before slotSet) slotSet {
	open := slotSet{}
	outcomes := map[listenerCall]batch.SlotState{} // a transaction may have many slots here
	unreachable := map[uint32]bool{}               // coordinators' shards whose call failed; each attempt may take seconds
	for _, s := range t.openSlots(ctx) {
		open[s] = true
		if !before[s] || unreachable[s.id.Shard()] {
			continue
		}
		if t.Groups.Create(ctx) != nil { // a backup may have left out the cache, with every coordinator's state
			return before
		}
		question := listenerCall{ID: s.id, Change: s.call.Change}
		outcome, asked := outcomes[question]
		if !asked {
			reply, err := t.callListener(ctx, question)
			unreachable[s.id.Shard()] = err != nil
			outcome = reply.Outcome // open after an error
			outcomes[question] = outcome
		}
		if outcome != batch.SlotOpen {
			s.call.Change.State = outcome
			_ = t.Deliver(ctx, s.id, s.call) // the next round repeats it
		}
	}
	return open
}

func (t *Service) openSlots(ctx context.Context) (all []openSlot) {
	for _, p := range t.Broker.UnfinishedTransactions(ctx) {
		if s, ok := t.partitionSlot(p); ok && p.Open {
			all = append(all, s)
		}
	}
	for _, led := range t.Groups.AllLed() {
		led.EachOpenSlot(ctx, func(s coordinator.OpenSlot) { all = append(all, groupSlot(s)) })
	}
	return all
}

// partitionSlot names a producer's slot in a partition. It returns false if the topic has been deleted.
func (t *Service) partitionSlot(p control.KafkaProducer) (openSlot, bool) {
	l, found := t.Catalog.Routes().Load().ByID(router.LogID(p.Shard.Log))
	if !found {
		return openSlot{}, false
	}
	topic, ok := catalog.TopicOf(l)
	if !ok {
		return openSlot{}, false
	}
	return openSlot{
		groupstore.Name{Tenant: topic.Tenant, Namespace: topic.Namespace, Group: p.TransactionalID},
		txn.Call{
			Participant: txn.Participant{Topic: topic.TopicName, Log: p.Shard.Log, Shard: p.Shard.Shard},
			Change:      txn.Change{Identity: txn.Identity{Producer: p.ID, Epoch: p.Epoch}, Number: p.Transaction},
		},
	}, true
}

func groupSlot(s coordinator.OpenSlot) openSlot {
	id := groupstore.Name{Tenant: s.Group.Tenant, Namespace: s.Group.Namespace, Group: s.TransactionalID}
	return openSlot{id, txn.Call{Participant: txn.Participant{Group: s.Group.Group}, Change: s.Change}}
}
