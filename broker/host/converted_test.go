// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"testing"
	"time"

	"margay.dev/internal/brokerapi"
)

func TestAppointedSetWaitsForItsConversion(t *testing.T) {
	x := newBrokers(t, nil)
	x.list(brokerapi.Assignment{
		Log: x.catalog.Logs[0].ID, Leader: "a", Generation: 1,
		Replication: &brokerapi.Replication{Members: []string{"a", "b"}, LeaderStart: "a", Retired: []string{"c"}},
	})
	x.run(10 * time.Second)
	for _, m := range x.all() {
		hb := m.Host().Heartbeat()
		x.want(len(m.Replicas())+len(hb.Assignments)+len(hb.Deleted) == 0, "%s acts on the set: %+v", m.node.ID, hb)
	}

	x.b.staleCatalog = true // it hears of the conversion only from its leader
	x.place("a", "b")
	x.want(x.acked(x.publish(x.awaitLeader(10*time.Second, x.a))), "the converted set does not commit")
}
