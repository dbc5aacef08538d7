// SPDX-License-Identifier: Apache-2.0

package files_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/cmd/internal/cli/clitest"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/storagetest"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// zeroedShard returns a data directory and its shard, whose only segment is not its first, and has only zeros.
func zeroedShard(t *testing.T, id batch.LogID) (data, shard string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	data = t.TempDir()
	d, err := storage.OpenDir(vfs.OS(), data, storage.Identity{Node: "n", Cluster: "c"})
	must(err)
	must(d.SetMade(id, 0))
	shard = d.ShardDir(id, 0)
	l, err := storage.Create(storage.Options{FS: d.FS(), Dir: shard, ID: id, FlushNote: d.Marker(id, 0)})
	must(err)
	w := storagetest.NewWriter()
	for range 2 {
		must(l.Append(w.Checkpoint(1, 0)...))
		must(l.Append(w.Record(10)))
		_, err = l.Flush()
		must(err)
	}
	_, err = l.DropBefore(2)
	must(errors.Join(err, l.Close(), d.Close()))
	must(os.WriteFile(filepath.Join(shard, segment.Name(2)), make([]byte, 4096), 0o600))
	return data, shard
}

// Nothing in the data directory shows whether an object store has the earlier segments.
func TestRepairOfAnUnreadableShardAsksForAFetch(t *testing.T) {
	id := batch.LogID{15: 1}
	data, shard := zeroedShard(t, id)
	got := clitest.Shell{}.Run(t.Context(), "log", "repair", data, "--accept-loss")
	if got.Code != 4 || !strings.Contains(got.Err, "margay log fetch") {
		t.Fatalf("repair: %+v", got)
	}
	got = clitest.Shell{Env: map[string]string{"HOME": t.TempDir()}}.Run(t.Context(), "log", "fetch", shard)
	if got.Code != 4 || !strings.Contains(got.Err, "--config") {
		t.Errorf("fetch from a store without an owner: %+v", got)
	}
	got = clitest.Shell{}.Run(t.Context(), "log", "repair", data, "--accept-loss", "--skip-remote")
	if got.Code != 0 || !strings.Contains(got.Out, "deleted at most") {
		t.Errorf("repair with --skip-remote: %+v", got)
	}
}
