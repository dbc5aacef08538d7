// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"slices"

	"margay.dev/broker/internal/replication/clusterstate"
	"margay.dev/broker/internal/replication/peersession"
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
)

// memberEnv implements [replica.Env]. Only the member's core calls it.
type memberEnv struct {
	*memberLog
	clusterstate.Network
	m *member
}

// StartLeading implements [replica.Env].
func (e memberEnv) StartLeading(generation uint64) error { return e.m.beginTenure(generation) }

// StopLeading implements [replica.Env].
func (e memberEnv) StopLeading() { e.m.endTenure() }

// Send implements [replica.Network].
func (e memberEnv) Send(to replica.Session, message *replica.Message) bool {
	return e.m.entry.Send(to, message)
}

// MaySend implements [replica.Network]. An opening batch or a small write may overtake a backlog.
func (e memberEnv) MaySend(to replica.Session) bool {
	size := (&replica.Message{Batches: e.recent}).Bytes()
	little := !e.m.leadership.serving || (0 < size && size <= peersession.SmallAppend)
	return e.m.entry.MaySend(to, little)
}

// Store implements [replica.Storage].
func (e memberEnv) Store(record replica.Record) error {
	m, a := e.m, record.Assignment
	if a.Leader == m.cluster.Node {
		m.entry.SetActive(true) // the replay that follows may take long
	}
	if err := m.cluster.StoreRecord(m.ref, record); err != nil {
		return e.check(err)
	}
	if m.shard != nil && m.leadership.generation == a.Generation {
		m.tenure.lease.SetReplicas(a.Expand().Replication) // the lease of the old set ends at once
	}
	return nil
}

// Broker implements [replica.Network].
func (e memberEnv) Broker(node string) replica.Broker {
	m := e.m
	b := m.entry.Broker(node, m.passedToCore.assigned.Replication, m.settings.Tiered)
	b.Damaged = node == m.cluster.Node && (e.openDamage != nil || e.foundDamage.Load() != nil)
	return b
}

// GenerationEnd implements [replica.Env].
func (e memberEnv) GenerationEnd(generation uint64) brokerapi.Position {
	return e.m.shard.GenerationEnd(generation)
}

// MayReadHistory implements [replica.History].
func (e memberEnv) MayReadHistory() bool { return e.m.catchUp.Try() }

// HasLiveTraffic implements [replica.History].
func (e memberEnv) HasLiveTraffic() bool { return e.cluster.HasLiveTraffic() }

// Observe implements [replica.Env].
func (e memberEnv) Observe(event replica.Event) {
	m := e.m
	// A member that is cut off from the leader polls every second, for as long as that lasts.
	if event.Kind == replica.DeclinedPoll {
		if slices.Contains(m.declined, event) {
			return
		}
		m.declined = slices.DeleteFunc(m.declined, func(old replica.Event) bool { return old.Peer == event.Peer })
		m.declined = append(m.declined, event)
	}
	m.cluster.Roles.Add(m.ref, m.settings.FullName(), event)
}
