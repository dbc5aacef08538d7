// SPDX-License-Identifier: Apache-2.0

package main

import (
	"testing"

	"margay.dev/cluster"
	"margay.dev/wire/control"
)

func TestMain(m *testing.M) { cluster.Main(m) }

func TestFailover(t *testing.T) {
	c := cluster.Start(t, cluster.Config{Brokers: 3})
	c.Create(control.PresetCache, control.LogSpec{Name: "flags"})
	flags := c.Connect().Cache("flags")
	if _, err := flags.Put(t.Context(), "checkout", []byte("on")); err != nil {
		t.Fatal(err)
	}

	c.Kill(c.Leader("flags", 0))

	if e, err := flags.Get(t.Context(), "checkout"); err != nil || string(e.Value) != "on" {
		t.Fatalf("Get = %q, %v", e.Value, err)
	}
}
