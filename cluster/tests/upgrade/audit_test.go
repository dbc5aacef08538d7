// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/cluster/margaytest"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

const outboxFile = "audit.outbox"

// releasedHasOutbox reports whether the released binary's brokers record audit entries.
func releasedHasOutbox(t *testing.T) bool {
	t.Helper()
	help, err := exec.CommandContext(within(t), *released, "audit", "list", "--help").Output()
	must(t, err)
	return strings.Contains(string(help), "--actor")
}

// auditedTrims counts the audit log's entries of successful trims.
func auditedTrims(t *testing.T, s site) (n int) {
	t.Helper()
	for e, err := range s.control(t).Tenancy().Audit(within(t), "", 0) {
		must(t, err)
		if e.Action == "trim-records" && e.Result == control.AuditOK {
			n++
		}
	}
	return n
}

func TestWriteFixturesOfOutbox(t *testing.T) {
	needWriting(t, control.FormatSkips)
	if !releasedHasOutbox(t) {
		t.Skip("the release has no audit outbox")
	}
	c := cluster.Start(t, cluster.Config{Binary: *released, Brokers: 1})
	c.Create(control.PresetStream, control.LogSpec{Name: "orders"})
	conn := c.Connect()
	_, err := conn.Publisher("orders").Publish(within(t), client.Record{Value: []byte("x")})
	must(t, err)
	c.Stop(c.ControlPlanes()...) // so that the entry waits
	_, err = conn.Trim(within(t), "orders", client.TrimBeforeOffset(0, 1))
	must(t, err)
	c.Stop("b1")
	path := filepath.Join(newFixture(t, "outbox", held{}), outboxFile)
	must(t, os.WriteFile(path, readFile(t, c.Process("b1").Data, outboxFile), 0o600))
	trimOutbox(t, path)
}

// trimOutbox removes the preallocated end of an outbox, if there is one. Missing bytes count as zeros.
func trimOutbox(t *testing.T, path string) {
	t.Helper()
	if content, err := os.ReadFile(path); err == nil {
		must(t, os.Truncate(path, int64(len(bytes.TrimRight(content, "\x00")))))
	}
}

func TestReleasedOutboxIsForwarded(t *testing.T) {
	t.Parallel()
	for _, fixture := range fixturesOf(t, "outbox") {
		t.Run(fixtureName(fixture), func(t *testing.T) {
			n := margaytest.Start(t)
			n.Stop()
			must(t, os.WriteFile(filepath.Join(n.Dir(), outboxFile), readFile(t, fixture, outboxFile), 0o600))
			n.StartAgain()
			s := site{context: n.Context()}
			await.Poll{Every: 50 * time.Millisecond}.True(t, "the trim's entry", func() bool { return auditedTrims(t, s) == 1 })
		})
	}
}

// A broker's entry waits while one instance runs the release, and outlasts the broker's own return to it. The
// release then still serves a catalog that has the entry.
func TestReleasedBinaryLeavesAuditEntriesWaiting(t *testing.T) {
	needReleasedFormat(t, control.FormatTiering) // the format version of an earlier release would rise by itself
	if releasedHasOutbox(t) {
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
	trims := func() int { return auditedTrims(t, siteOf(c)) }
	c.Create(control.PresetStream, control.LogSpec{Name: "orders"})
	replace(process.Binary(t), "cp1", "b1")
	_, err := c.Connect().Trim(within(t), "orders", client.TrimBeforeOffset(0, 0))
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
