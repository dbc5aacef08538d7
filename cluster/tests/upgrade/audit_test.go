// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// A broker's entry waits while one instance runs the release, and outlasts the broker's own return to it. The
// release then still serves a catalog that has the entry.
func TestReleasedBinaryLeavesAuditEntriesWaiting(t *testing.T) {
	needReleasedFormat(t, control.FormatTiering) // the format version of an earlier release would rise by itself
	help, err := exec.CommandContext(within(t), *released, "audit", "list", "--help").Output()
	must(t, err)
	if strings.Contains(string(help), "--actor") {
		t.Skip("the release stores the entries of brokers")
	}
	in := install(t, "cp1", "cp2", "b1")
	c := cluster.Start(t, cluster.Config{Binary: in.launcher, Brokers: 1, ControlPlanes: 2, Store: local.Postgres, Settings: []string{"shutdown.grace=30s"}})
	replace := func(binary string, names ...string) {
		for _, name := range names {
			in.use(name, binary)
			c.Stop(name)
			c.Start(name)
		}
	}
	trims := func() (n int) {
		for e, err := range c.Control().Tenancy().Audit(within(t), "", 0) {
			must(t, err)
			if e.Action == "trim-records" && e.Result == control.AuditOK {
				n++
			}
		}
		return n
	}
	c.Create(control.PresetStream, control.LogSpec{Name: "orders"})
	replace(process.Binary(t), "cp1", "b1")
	_, err = c.Connect().Trim(within(t), "orders", client.TrimBeforeOffset(0, 0))
	must(t, err)
	replace(*released, "b1") // a stopping broker tries to forward its entries
	if n := trims(); n != 0 {
		t.Fatalf("the catalog has %d entries of the trim while cp2 runs the release", n)
	}
	replace(process.Binary(t), "cp2", "b1")
	await.Poll{Every: 50 * time.Millisecond}.True(t, "the trim's entry", func() bool { return trims() == 1 })
	replace(*released, "b1", "cp2", "cp1")
	await.Poll{Every: 50 * time.Millisecond}.True(t, "the release to list the entry", func() bool { return trims() == 1 })
}
