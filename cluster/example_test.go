// SPDX-License-Identifier: Apache-2.0

package cluster_test

import (
	"testing"

	"margay.dev/cluster"
	"margay.dev/wire/control"
)

// A value survives the loss of the broker that acknowledged it, with that broker's disk.
func survivesLeaderLoss(t *testing.T) {
	c := cluster.Start(t, cluster.Config{})
	c.Create(control.PresetCache, control.LogSpec{Name: "flags"})
	flags := c.Connect().Cache("flags")
	if _, err := flags.Put(t.Context(), "checkout", []byte("on")); err != nil {
		t.Fatal(err)
	}

	c.Wipe(c.Leader("flags", 0))

	if e, err := flags.Get(t.Context(), "checkout"); err != nil || string(e.Value) != "on" {
		t.Fatalf("Get = %q, %v", e.Value, err)
	}
}

func Example() {
	var t *testing.T // supplied by go test
	t.Run("failover", survivesLeaderLoss)
}
