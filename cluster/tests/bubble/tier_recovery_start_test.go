// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"path"
	"testing"

	"margay.dev/client"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

func TestRecoveryAfterARollbackMissesTheOldestObject(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a := filledNode(t, b)
		rollBack := a.node.snapshot(t, "shards", "made") // while it runs, like a backup
		a.write(60, 100)
		a.node.Stop()
		rollBack()
		a.node.Boot()
		must(0, a.client.Queue("s").Group("g").Ensure(t.Context(), client.GroupConfig{}))(t) // opens a generation
		a.settle()
		must(0, a.fs.Remove(a.objects()[0]))(t)
		a.wantState(control.RecoveryLossy, control.RecoverRequest{})
	})
}

func TestRecoveryWithoutADescriptionReportsATruncatedOldestObject(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a := filledNode(t, b)
		a.loseFiles()
		must(0, a.fs.Remove(path.Join(storeDir, a.id, "shard-0.json")))(t)
		must(0, vfs.WriteFile(a.fs, a.objects()[0], []byte("MARGAY")))(t)
		a.wantState(control.RecoveryLossy, control.RecoverRequest{})
	})
}
