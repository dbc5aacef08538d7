// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"strings"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

func TestClusterTiersOnlyToAStoreThatItHasClaimed(t *testing.T) {
	t.Parallel()
	spec := control.LogSpec{Name: "events", Tiered: new(true), LocalMaxBytes: new(int64(1 << 30))}
	wantRefusal := func(t *testing.T, c *cluster.Cluster, text string) {
		t.Helper()
		_, err := c.Control().Logs(control.PresetStream).Create(within(t), control.DefaultTenant, control.DefaultNamespace, spec)
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Fatalf("got %v, want a refusal with %q", err, text)
		}
	}
	t.Run("no store", func(t *testing.T) {
		t.Parallel()
		wantRefusal(t, cluster.Start(t, cluster.Config{Brokers: 1}), "tier.url is not set on b1")
	})
	for _, store := range []string{local.Embedded, local.Joined, local.Postgres} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			url := "file://" + t.TempDir()
			c := cluster.Start(t, cluster.Config{Store: store, Settings: []string{"tier.url=" + url}})
			wantRefusal(t, c, "b1, b2, b3: use "+url)
			claim, err := c.Control().ClaimTier(within(t), control.TierClaimRequest{})
			if err != nil || claim.Store != url || len(claim.Brokers) != 3 {
				t.Fatalf("claim: %+v, %v", claim, err)
			}
			created := c.Create(control.PresetStream, spec)
			servers := c.ControlPlanes()
			if store == local.Joined {
				servers = c.Brokers()
			}
			c.Kill(servers...)
			c.Start(servers...)
			c.Await(spec.Name, local.Online)
			stored, err := c.Control().Logs(control.PresetStream).Get(within(t), control.DefaultTenant, control.DefaultNamespace, spec.Name)
			if err != nil || !stored.Tiered || stored.LocalMaxAge != created.LocalMaxAge || stored.LocalMaxBytes != *spec.LocalMaxBytes {
				t.Errorf("after a restart the stream is %+v: %v", stored, err)
			}
		})
	}
}
