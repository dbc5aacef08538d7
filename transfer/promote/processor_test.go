// SPDX-License-Identifier: Apache-2.0

package promote

import (
	"context"
	"testing"
	"time"

	"margay.dev/cluster/tests/bubble"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/transfer/backup"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/standby"
)

// slowDisk makes the copies of a busy site's shards end at different moments.
func slowDisk(perWrite time.Duration) vfs.FS {
	slow := &faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Hook: func(faultfs.Call) { time.Sleep(perWrite) }}
	return faultfs.Wrap(disk.OS(), slow)
}

// moveProcessor runs a processor under load while move fills a data directory. It then continues on that directory,
// with the trips of the era "new".
func moveProcessor(t *testing.T, r *switchRig, move func(dir string, stopTrips func())) *bubble.Billing {
	billing, dir := bubble.NewBilling(t, r.node.Control(), r.node.Connect()), t.TempDir()
	stop := billing.Start(billing.Client)
	billing.Send(t.Context(), "old")
	billing.AwaitExact("old")
	stopTrips := billing.Drive("old", 250*time.Millisecond)
	move(dir, stopTrips)
	stopTrips()
	stop()
	billing.Client.Close()
	r.node.Stop()

	billing.Client = startPrimary(t, dir).node.Connect()
	billing.Start(billing.Client)
	billing.Send(t.Context(), "new")
	return billing
}

// wantExactOrResumed fails unless a processor is exact, or else blocks and can be resumed. It returns the causes.
func wantExactOrResumed(t *testing.T, billing *bubble.Billing) []string {
	causes := billing.AwaitExactOrBlocked("old")
	t.Logf("blocked by %v", causes)
	billing.ResumeUntilExact("new")
	return causes
}

func (r *switchRig) backUpAndRestore(fsys vfs.FS, dir string) {
	r.t.Helper()
	b, err := backup.Take(r.t.Context(), r.source(r.node.Context().APIKey), fsys, r.t.TempDir(), backup.Options{}, new(backup.Progress))
	r.must(err)
	r.must(b.Restore(r.t.Context(), backup.Target{Dir: dir}, new(backup.Progress), new(backup.Progress)))
}

func TestProcessorBlocksAfterTheRestoreOfABusySite(t *testing.T) {
	withPrimary(t, func(t *testing.T, r *switchRig) {
		// The shards must differ by two commits, because a checkpoint still holds the effects of the last one.
		billing := moveProcessor(t, r, func(dir string, _ func()) { r.backUpAndRestore(slowDisk(time.Second), dir) })
		if causes := wantExactOrResumed(t, billing); len(causes) == 0 {
			t.Error("no shard has blocked, so the backup's shards have ended at one moment")
		}
	})
}

func TestProcessorContinuesAfterTheRestoreOfAnIdleSite(t *testing.T) {
	withPrimary(t, func(t *testing.T, r *switchRig) {
		billing := moveProcessor(t, r, func(dir string, stopTrips func()) {
			stopTrips()
			time.Sleep(3 * time.Second)
			r.backUpAndRestore(slowDisk(70*time.Millisecond), dir)
		})
		billing.AwaitExact("old")
		billing.AwaitExact("new")
	})
}

func TestProcessorIsExactOrBlocksAfterAnUnplannedPromotion(t *testing.T) {
	withPrimary(t, func(t *testing.T, r *switchRig) {
		wantExactOrResumed(t, moveProcessor(t, r, func(dir string, _ func()) {
			r.follow(dir)
			time.Sleep(2 * time.Second) // the primary is lost while its standby is catching up with these writes
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			r.must(standby.Run(ctx, slowDisk(70*time.Millisecond), dir, standby.Options{Source: r.source(r.node.Context().APIKey), Name: "b"}))
			_, err := r.promote(dir, Options{})
			r.must(err)
		}))
	})
}

func TestProcessorNeedsNoOperatorAfterAPlannedSwitch(t *testing.T) {
	withPrimary(t, func(t *testing.T, r *switchRig) {
		billing := moveProcessor(t, r, func(dir string, _ func()) {
			_, err := r.promote(r.follow(dir), r.planned("b"))
			r.must(err)
		})
		billing.AwaitExact("old")
		billing.AwaitExact("new")
	})
}
