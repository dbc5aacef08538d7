// SPDX-License-Identifier: Apache-2.0

package cluster_test

import (
	"testing"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/internal/await"
	"margay.dev/wire/control"
)

func TestClientReconnectsToAWipedBroker(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, cluster.Config{Settings: []string{"session.idle=10m"}}) // timeouts cannot help
	log := c.Create(control.PresetStream, control.LogSpec{Name: "s"})
	leader, pub := c.Leader("s", 0), c.Connect().Publisher("s")
	publish := func() {
		t.Helper()
		if _, err := pub.Publish(await.Within(t), client.Record{Value: []byte("x")}); err != nil {
			t.Fatal(err)
		}
	}
	publish()
	c.Wipe(leader)
	publish()
	c.Start(leader)
	c.Await("s", func(s control.ShardDocument) bool {
		// This is refused until the copy has healed.
		c.Control().MoveShard(t.Context(), log.Tenant, log.Namespace, log.Name, 0, control.MoveRequest{Leader: leader})
		return s.Leader == leader
	})
	publish()
}
