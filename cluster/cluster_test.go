// SPDX-License-Identifier: Apache-2.0

package cluster_test

import (
	"testing"

	"margay.dev/cluster"
	"margay.dev/wire/control"
)

func TestMain(m *testing.M) { cluster.Main(m) }

func TestExample(t *testing.T) { survivesLeaderLoss(t) }

func TestAdminHasAllPermissions(t *testing.T) {
	c := cluster.Start(t, cluster.Config{Brokers: 1, ProcessFaultsOnly: true})
	if _, err := c.Admin().EnsureCache(t.Context(), control.CacheSpec{Name: "flags"}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Connect().Cache("flags").Put(t.Context(), "checkout", []byte("on")); err != nil {
		t.Fatal(err)
	}
}

func TestProcessFaultsOnlyRefusesOtherFaults(t *testing.T) {
	c := cluster.Start(t, cluster.Config{Brokers: 1, ProcessFaultsOnly: true}).Cluster
	for i, err := range []error{c.Partition("b1", "cp1"), c.LosePackets("b1"), c.SetClock(0, "b1")} {
		if err == nil {
			t.Errorf("fault %d was accepted, but cannot take effect", i)
		}
	}
}
