// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"log/slog"
	"path/filepath"
	"testing"

	"margay.dev/controlplane/internal/boltdb"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// recoverWipedBroker returns the assignments of a memory log and a disk log, each with its only copy on
// b1, after a recovery from a snapshot that lists b1's earlier disk.
func recoverWipedBroker(t *testing.T, only brokerapi.SingleCopy) []brokerapi.Assignment {
	t.Helper()
	s, err := boltdb.Open(filepath.Join(t.TempDir(), "catalog"), 0, store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	node := func(disk string) brokerapi.Node {
		return brokerapi.Node{ID: "b1", Incarnation: brokerapi.Incarnation{Disk: disk, Starts: 1, StartID: disk}}
	}
	if err := s.SetNode(t.Context(), node("new")); err != nil {
		t.Fatal(err)
	}
	snap := brokerapi.Snapshot{Nodes: []brokerapi.Node{node("old")}}
	for _, l := range []control.Log{
		{ID: batch.LogID{1}, Name: "memory", Shards: 1, Storage: control.StorageMemory},
		{ID: batch.LogID{2}, Name: "disk", Shards: 1, Storage: control.StorageDisk},
	} {
		l.SetDefaults()
		snap.Logs = append(snap.Logs, l)
		snap.Assignments = append(snap.Assignments, brokerapi.Assignment{Log: l.ID, Leader: "b1", Generation: 1, Single: only})
	}
	from := caller{node: "b2", head: store.Head{Version: 9, Tag: "lost", Time: 1}}
	out, err := New(s, slog.New(slog.DiscardHandler), nil).recover(t.Context(), from, brokerapi.Recovery{Formats: control.SupportedFormats(0), Snapshot: snap})
	if err != nil {
		t.Fatal(err)
	}
	return out.Change.Assignments
}

// The coordinator then restarts the memory log on the new disk.
func TestRecoveryFindsTheCopiesOfAWipedBrokerLost(t *testing.T) {
	for _, only := range []brokerapi.SingleCopy{{Copy: brokerapi.Copy{Node: "b1", Disk: "old"}}, {}} {
		a := recoverWipedBroker(t, only)
		if len(a) != 2 || a[0].Leader != "" || a[1].Leader != "" {
			t.Errorf("with %+v: assignments = %+v, want both copies lost", only, a)
		}
	}
}
