// SPDX-License-Identifier: Apache-2.0

package cluster_test

import (
	"os"
	"path/filepath"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

func TestClientReconnectsToAWipedBroker(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := cluster.Start(t, cluster.Config{Dir: dir, Settings: []string{"session.idle=10m"}}) // timeouts cannot help
	log := c.Create(control.PresetStream, control.LogSpec{Name: "s"})
	leader, pub := c.Leader("s", 0), c.Connect().Publisher("s")
	publish := func() {
		t.Helper()
		if _, err := pub.Publish(await.Within(t), client.Record{Value: []byte("x")}); err != nil {
			t.Fatal(err)
		}
	}
	// A publisher also leaves a silent broker by itself, but other calls depend on a stateless reset.
	resetKey := func() string {
		t.Helper()
		key, err := os.ReadFile(filepath.Join(dir, leader, "reset.key"))
		if err != nil {
			t.Fatal(err)
		}
		return string(key)
	}
	publish()
	before := resetKey()
	c.Wipe(leader)
	publish()
	c.Start(leader)
	if resetKey() != before {
		t.Error("the stateless reset key changed, so the broker cannot reset its earlier connections")
	}
	c.Await("s", func(s control.ShardDocument) bool {
		// This is refused until the copy has healed.
		c.Control().MoveShard(t.Context(), log.Tenant, log.Namespace, log.Name, 0, control.MoveRequest{Leader: leader})
		return s.Leader == leader
	})
	publish()
}
