// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"testing"

	"margay.dev/controlplane/postgrestest"
	"margay.dev/wire/control"
)

// This file tests only shards whose leader the control plane appoints.

func TestAppointedLeadersAreBalancedAfterAFailover(t *testing.T) {
	t.Parallel()
	l := newLab(t, "").appointed().startThree()
	l.create("s", 60, 3)
	l.brokers["b1"].stop()
	l.isolate("b1")
	l.await("new leaders", func() bool {
		return must(l.api.Status(t.Context())).Shards.States[control.ShardUnderReplicated] == 60
	})
	if nodes := must(l.api.Nodes(t.Context())); nodes[1].Leads != 30 || nodes[2].Leads != 30 {
		t.Errorf("leaders are unbalanced: %+v", nodes)
	}
}

func TestWipedBrokerLosesItsAppointedCopies(t *testing.T) {
	t.Parallel()
	checkWipedBroker(t, newLab(t, "").appointed(), 1)
}

func TestAppointedGenerationPassesABrokersPromise(t *testing.T) {
	t.Parallel()
	l := newLab(t, "").appointed().startThree()
	l.create("s", 1, 3)
	b := l.brokers[l.awaitShard("s", control.ShardOnline, 1).Leader]
	ref := b.snapshot().Assignments[0].Ref()
	b.with(func() { b.promises = []control.Promise{{Shard: ref, Generation: 40}} })
	l.awaitShard("s", control.ShardOnline, 41)
}

// BenchmarkElection is the control plane's share of a failover: from the reports that the leader is
// unreachable until a broker learns the new one.
func BenchmarkElection(b *testing.B) {
	l := newLab(b, postgrestest.URL(b)).appointed().startThree()
	l.create("s", 1, 3)
	observer := l.brokers["b1"]
	for b.Loop() {
		snap := observer.snapshot()
		old := snap.Assignments[0].Leader
		l.isolate(old)
		for leader := old; leader == old || leader == ""; leader = snap.Assignments[0].Leader {
			snap = must(observer.Watch(b.Context(), snap.Version))
		}
	}
}
