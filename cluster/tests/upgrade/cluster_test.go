// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/wire/control"
)

// A single node's data and API key move to a cluster. The logs get three replicas, either from the
// restore or afterwards, and then survive the loss of a broker.
func TestSingleNodeBecomesCluster(t *testing.T) {
	for _, replicas := range []string{"3", "1"} {
		t.Run("replicas="+replicas, func(t *testing.T) {
			if testing.Short() && replicas == "1" {
				t.Skip("starts a second cluster")
			}
			fixture := filepath.Join(fixtures, "v0.5.0")
			old, err := control.LoadContext(filepath.Join(fixture, "data", "context.yaml"))
			if err != nil {
				t.Fatal(err)
			}
			n, want := startFixture(t, fixture)
			backup := t.TempDir()
			operator.Run(t, n.Context(), 0, "backup", backup)
			n.Stop()

			c := cluster.Start(t, cluster.Config{})
			operator.Restore(t, c, backup, append(c.Brokers(), "cp1"), "--replicas", replicas)
			c.Start("cp1")
			c.Start(c.Brokers()...)
			cc := c.Context()
			cc.APIKey = old.APIKey
			presets := map[string]string{"orders": "stream", "versions": "stream", "sessions": "cache", "jobs": "queue"}
			for log, preset := range presets {
				if replicas == "1" {
					operator.Run(t, cc, 0, preset, "update", log, "--replicas=3")
				}
				if out := operator.Run(t, cc, 0, "shard", "verify", log, "--wait=1m"); !strings.Contains(out, "b1,b2,b3") {
					t.Errorf("%s is not on all brokers:\n%s", log, out)
				}
			}
			cache, err := c.Control().Logs(control.PresetCache).Get(within(t), cc.Tenant, cc.Namespace, "sessions")
			if err != nil {
				t.Fatal(err)
			}
			want.Caches[0].Replicas, want.Caches[0].Version = 3, cache.Version
			c.Wipe(c.Leader("jobs", 0))
			conn := c.Connect(client.WithContext(cc))
			holds(t, site{context: cc, restored: true}, conn, want)
			cursorResumes(t, conn, want)
		})
	}
}
