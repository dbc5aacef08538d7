// SPDX-License-Identifier: Apache-2.0

package streams_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/internal/trio"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/control"
)

func TestCommitCursorMovesEveryShard(t *testing.T) {
	scenario.Run(t, testCommitCursorMovesEveryShard)
}

func testCommitCursorMovesEveryShard(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "s", Shards: new(4)})
	c := n.Connect()
	fill(t, c, "s", 0, 40)
	subscribe(t, c, "s", client.Durable("old"), client.FromEarliest(), client.ManualCommit())
	reader := subscribe(t, c, "s", client.FromEarliest())
	take(t, reader, 40)
	for _, name := range []string{"old", "new"} {
		if err := c.CommitCursor(within(t), "s", name, reader.Position()); err != nil {
			t.Fatal(err)
		}
	}
	cursors, err := c.Cursors(within(t), "s")
	passed := map[string]uint64{}
	for _, x := range cursors {
		passed[x.Name] += x.Offset
	}
	if err != nil || passed["old"] != 40 || passed["new"] != 40 {
		t.Errorf("the cursors have passed %v records: %v", passed, err)
	}
}

func TestCommitCursorStopsAtATruncation(t *testing.T) {
	scenario.Run(t, testCommitCursorStopsAtATruncation)
}

func testCommitCursorStopsAtATruncation(t *testing.T) {
	trio.Skip(t, "rolls back the only copy")
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "s"})
	fill(t, n.Connect(), "s", 0, 2)
	subscribe(t, n.Connect(), "s", client.Durable("old"), client.FromEarliest(), client.ManualCommit()).Close()
	n.Stop()
	shards, backup := filepath.Join(n.Dir(), "shards"), t.TempDir()
	if err := os.CopyFS(backup, os.DirFS(shards)); err != nil {
		t.Fatal(err)
	}
	n.StartAgain()
	fill(t, n.Connect(), "s", 2, 5)
	reader := subscribe(t, n.Connect(), "s", client.FromEarliest())
	take(t, reader, 5)
	position := reader.Position()
	reader.Close()

	// Offsets 2 to 4 are lost and used again. Without "made", the shorter log does not count as damaged.
	n.Stop()
	if err := errors.Join(os.RemoveAll(shards), os.CopyFS(shards, os.DirFS(backup)), os.RemoveAll(filepath.Join(n.Dir(), "made"))); err != nil {
		t.Fatal(err)
	}
	n.StartAgain()
	c := n.Connect()
	fill(t, c, "s", 10, 15)
	for _, name := range []string{"old", "new"} {
		if err := c.CommitCursor(within(t), "s", name, position); err != nil {
			t.Fatal(err)
		}
		if got := values(take(t, subscribe(t, c, "s", client.Durable(name)), 1)); got != "v10" {
			t.Errorf("cursor %s resumed at %s, want v10", name, got)
		}
	}
}
