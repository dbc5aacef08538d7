// SPDX-License-Identifier: Apache-2.0

package powercut

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/transfer/backup"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// This file tests the recovery of a tiered stream whose store is newer than the backup that was restored.

// olderArchive is a restored node that owns the store of the tiered stream, and lacks that stream's last record.
type olderArchive struct {
	*primary
	store string // the store's directory
	id    string // the stream's id
}

func restoreOlderArchive(t *testing.T) *olderArchive {
	a, ctx := &olderArchive{store: t.TempDir()}, t.Context()
	withStore := func(cfg *node.Config) { cfg.Tier.URL = "file://" + a.store }
	a.primary = &primary{Node: margaytest.Start(t, withStore), t: t}
	a.connect()
	_, err := a.source.REST.ClaimTier(ctx, control.TierClaimRequest{})
	must(t, err)
	a.create(control.PresetStream, tiered, control.LogSpec{Shards: new(1), Tiered: new(true), SegmentAge: new(control.Duration(time.Second))})
	info, err := a.client.Info(ctx, tiered)
	must(t, err)
	a.id = info.ID.String()

	a.publish(tiered, "saved")
	d := memfs.New(nil)
	a.backUp(d, fullDir, nil)
	a.publish(tiered, "only-in-the-store")
	a.awaitUpload("only-in-the-store")
	a.client.Close()
	a.Stop()

	saved, err := backup.Open(importer{faultfs.Wrap(d), t}, fullDir)
	must(t, err)
	to := backup.Target{Dir: restoredDir, Store: tier.NewDir(vfs.OS(), a.store), ClaimStore: true, ForceClaim: true}
	must(t, saved.Restore(ctx, to, new(backup.Progress), new(backup.Progress)))
	before := len(a.objectsWith(""))
	a.primary = startOn(t, d, restoredDir, withStore)
	await.Poll{Every: time.Second}.True(t, "the upload of the skip", func() bool { return len(a.objectsWith("")) > before })
	return a
}

// objectsWith returns the paths of the stream's objects that contain a text.
func (a *olderArchive) objectsWith(text string) []string {
	files, err := filepath.Glob(filepath.Join(a.store, a.id, "0", "0*"))
	must(a.t, err)
	return slices.DeleteFunc(files, func(file string) bool {
		data, err := os.ReadFile(file)
		return err != nil || !strings.Contains(string(data), text)
	})
}

func (a *olderArchive) awaitUpload(text string) {
	a.t.Helper()
	await.Poll{Every: time.Second}.True(a.t, "the upload of "+text, func() bool { return len(a.objectsWith(text)) > 0 })
}

// recoverShard requires the state in which a recovery leaves the stream's shard.
func (a *olderArchive) recoverShard(want string, histories ...string) control.ShardRecovery {
	a.t.Helper()
	r, err := a.source.REST.RecoverStream(await.Within(a.t), control.RecoverRequest{ID: a.id, Histories: histories})
	if err != nil || r.Shards[0].State != want {
		a.t.Fatalf("the recovery returned %+v, %v, want the state %s", r.Shards, err, want)
	}
	return r.Shards[0]
}

// wantLeftovers requires the kinds of the objects that a prune lists.
func (a *olderArchive) wantLeftovers(req control.TierPruneRequest, want ...string) {
	a.t.Helper()
	result, err := a.source.REST.PruneTier(await.Within(a.t), req)
	must(a.t, err)
	var got []string
	for _, l := range result.Leftovers {
		got = append(got, l.Kind)
	}
	if !slices.Equal(got, want) {
		a.t.Fatalf("the store has the leftovers %+v, want the kinds %q", result.Leftovers, want)
	}
}

func TestRecoverySkipsTheOffsetsOfReplacedRecords(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := restoreOlderArchive(t)
		first := a.publish(tiered, "replaced")
		a.awaitUpload("replaced")
		choices := a.recoverShard(control.RecoveryUndecided).Histories
		stored := slices.IndexFunc(choices, func(h control.ShardHistory) bool { return !h.Current })
		a.recoverShard(control.RecoveryDone, choices[stored].ID)
		if second := a.publish(tiered, "new"); second <= first {
			t.Errorf("offset %d follows the replaced offset %d", second, first)
		}
		a.wantLeftovers(control.TierPruneRequest{}, control.LeftoverStray)
	})
}

func TestUploadedSkipIsNoLoss(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := restoreOlderArchive(t)
		a.recoverShard(control.RecoveryDone)
		await.Poll{Every: time.Second}.True(t, "the sweep", func() bool {
			status, err := a.source.REST.Status(t.Context())
			must(t, err)
			return slices.ContainsFunc(status.Warnings, func(w control.StatusWarning) bool {
				return strings.Contains(w.Reason, "hold no record that the log lacks")
			})
		})
		a.wantLeftovers(control.TierPruneRequest{Remove: true}, control.LeftoverDuplicate)
		a.wantLeftovers(control.TierPruneRequest{})
		a.wantRead(tiered, client.FromEarliest(), "saved", "only-in-the-store")
	})
}

func TestUploadedSkipStaysIfItMayBeTheOnlyCopy(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := restoreOlderArchive(t)
		a.recoverShard(control.RecoveryDone)
		for _, original := range a.objectsWith("only-in-the-store") {
			must(t, os.Remove(original))
		}
		copies := a.objectsWith("saved")
		if len(copies) == 0 {
			t.Fatal("the restored node has uploaded no copy of the saved record")
		}
		a.wantLeftovers(control.TierPruneRequest{Remove: true}, control.LeftoverStray)
		if left := a.objectsWith("saved"); !slices.Equal(left, copies) {
			t.Errorf("the prune has left %q of %q", left, copies)
		}
	})
}
