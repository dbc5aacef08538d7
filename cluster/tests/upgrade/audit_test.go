// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

const spoolFile = "audit.outbox"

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

func TestWriteFixturesOfSpool(t *testing.T) {
	needWriting(t)
	c := cluster.Start(t, cluster.Config{Binary: *released, Brokers: 1})
	c.Create(control.PresetStream, control.LogSpec{Name: "orders"})
	conn := c.Connect()
	_, err := conn.Publisher("orders").Publish(within(t), client.Record{Value: []byte("x")})
	must(t, err)
	c.Stop(c.ControlPlanes()...) // so that the entry waits
	_, err = conn.Trim(within(t), "orders", client.TrimBeforeOffset(0, 1))
	must(t, err)
	c.Stop("b1")
	path := filepath.Join(newFixture(t, "outbox", held{}), spoolFile)
	must(t, os.WriteFile(path, readFile(t, c.Process("b1").Data, spoolFile), 0o600))
	trimSpool(t, path)
}

// trimSpool removes the preallocated end of a spool, if there is one. Missing bytes count as zeros.
func trimSpool(t *testing.T, path string) {
	t.Helper()
	if content, err := os.ReadFile(path); err == nil {
		must(t, os.Truncate(path, int64(len(bytes.TrimRight(content, "\x00")))))
	}
}

func TestReleasedSpoolIsForwarded(t *testing.T) {
	t.Parallel()
	for _, fixture := range fixturesOf(t, "outbox") {
		t.Run(fixtureName(fixture), func(t *testing.T) {
			n := margaytest.Start(t)
			n.Stop()
			must(t, os.WriteFile(filepath.Join(n.Dir(), spoolFile), readFile(t, fixture, spoolFile), 0o600))
			n.StartAgain()
			s := site{context: n.Context(), newest: true}
			await.Poll{Every: 50 * time.Millisecond}.True(t, "the trim's entry", func() bool { return auditedTrims(t, s) == 1 })
			n.Restart()
			wantFormat(t, s, n.Dir())
			if trims := auditedTrims(t, s); trims != 1 {
				t.Errorf("after a restart, the audit log has %d trims", trims)
			}
		})
	}
}
