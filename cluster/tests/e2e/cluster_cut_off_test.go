// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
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

// createOnB1 creates a log whose only copy is on b1.
func createOnB1(t *testing.T, c *cluster.Cluster, preset string, spec control.LogSpec) control.LogDocument {
	t.Helper()
	spec.Replicas = new(1)
	log := c.Create(preset, spec)
	if c.Leader(spec.Name, 0) != "b1" {
		_, err := c.Control().MoveShard(within(t), control.DefaultTenant, control.DefaultNamespace, spec.Name, 0, control.MoveRequest{To: "b1"})
		if err != nil {
			t.Fatal(err)
		}
	}
	await.True(t, spec.Name+" to be on b1", func() bool {
		moves, err := c.Control().Moves(t.Context())
		running := slices.ContainsFunc(moves, func(m control.MoveDocument) bool { return m.State == control.MoveRunning })
		return err == nil && !running && c.Leader(spec.Name, 0) == "b1"
	})
	return log
}

func TestBrokerThatStartsAloneServesWhatNeedsNoClock(t *testing.T) {
	c := cluster.Start(t, cluster.Config{RebalanceAfter: "off"})
	createOnB1(t, c, control.PresetQueue, control.LogSpec{Name: "jobs"})
	createOnB1(t, c, control.PresetStream, control.LogSpec{Name: "aged", MaxAge: new(control.Duration(100 * time.Second))})
	conn := c.Connect()
	jobs, aged := conn.Queue("jobs"), conn.Publisher("aged")
	push := func(rec client.Record) {
		t.Helper()
		if _, err := jobs.Push(within(t), rec); err != nil {
			t.Fatalf("push %s: %v", rec.Value, err)
		}
	}
	push(client.Record{Value: []byte("with a TTL"), TTL: time.Hour})
	push(client.Record{Value: []byte("plain")})
	publish(t, aged, "", "before")

	c.Stop("b1") // first, so that it saves the latest catalog
	c.Kill("cp1", "b2", "b3")
	c.SetClock(2*time.Minute, "b1") // beyond the age limit
	c.Start("b1")

	consumer, err := jobs.Consume(within(t), "workers")
	if err != nil {
		t.Fatalf("consume: %v", err)
	}
	defer consumer.Close()
	receive := func(want string) {
		t.Helper()
		for m, err := range consumer.Messages(within(t)) {
			if err != nil || string(m.Value) != want {
				t.Fatalf("received %+v, %v; want %q", m, err, want)
			}
			if err := m.Ack(within(t)); err != nil {
				t.Fatalf("ack %q: %v", want, err)
			}
			return
		}
	}
	receive("plain")
	push(client.Record{Value: []byte("new"), Priority: 3, DedupID: "id"})
	receive("new")
	publish(t, aged, "", "alone")

	c.Start("cp1", "b2", "b3")
	receive("with a TTL")
	publish(t, aged, "", "after")
	if got := values(readAll(t, conn, "aged")); !slices.Equal(got, []string{"before", "alone", "after"}) {
		t.Errorf("the log with an age limit holds %q", got)
	}
}

func TestWritesToALogDeletedBehindAPartitionAreKept(t *testing.T) {
	c := cluster.Start(t, cluster.Config{RebalanceAfter: "off"})
	conn, data := c.Connect(), c.Process("b1").Data
	var logs []control.LogDocument
	for _, name := range []string{"written", "idle"} {
		logs = append(logs, createOnB1(t, c, control.PresetStream, control.LogSpec{Name: name}))
		publish(t, conn.Publisher(name), "", "before-the-deletion")
	}
	old := conn.Publisher("written")
	publish(t, old, "", "before-the-deletion")
	await.True(t, "the control plane to vouch for those writes", func() bool {
		_, err := os.Stat(filepath.Join(data, "unconfirmed-logs.json"))
		return os.IsNotExist(err)
	})

	c.Partition("cp1", c.Brokers()...) // all, or another broker would tell the client of the deletion
	for _, log := range logs {
		err := c.Control().Logs(control.PresetStream).Delete(within(t), control.DefaultTenant, control.DefaultNamespace, log.Name, 0)
		if err != nil {
			t.Fatal(err)
		}
	}
	c.Create(control.PresetStream, control.LogSpec{Name: "written", Replicas: new(1)})
	publish(t, old, "", "after-the-deletion")
	c.Kill("b1") // the broker must not rely on its memory
	c.Heal()
	c.Start("b1")

	for _, log := range logs {
		await.True(t, "the files of "+log.Name+" to be removed", func() bool {
			_, err := os.Stat(filepath.Join(data, "shards", log.ID))
			return os.IsNotExist(err)
		})
	}
	entries, _ := filepath.Glob(filepath.Join(data, "lost", "*"))
	if len(entries) != 1 {
		t.Fatalf("lost/ holds %q, want one entry", entries)
	}
	dump, err := exec.CommandContext(within(t), process.Binary(t), "log", "dump", entries[0]).CombinedOutput()
	if err != nil || !strings.Contains(string(dump), "after-the-deletion") || strings.Contains(string(dump), "before-the-deletion") {
		t.Errorf("want only the record from after the deletion; log dump: %v\n%s", err, dump)
	}
	await.True(t, "an event and the status to report the entry", func() bool {
		events, _ := c.Control().Events(t.Context(), 0)
		status, _ := c.Control().Status(t.Context())
		return status.Disk.LostEntries == 1 && slices.ContainsFunc(events, func(e control.Event) bool {
			return e.Kind == control.EventKept && strings.Contains(e.Message, "written") && strings.Contains(e.Message, filepath.Base(entries[0]))
		})
	})
	c.Await("written", local.Online)
}
