// SPDX-License-Identifier: Apache-2.0

package files_test

import (
	"bytes"
	"errors"
	"fmt"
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

// damagedLog returns a data directory of a format version. Its shard has a damaged batch, and then b.
func damagedLog(t *testing.T, format int, b batch.Batch) string {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, id, w := t.TempDir(), batch.LogID{15: 9}, storagetest.NewWriter()
	d, err := storage.OpenDir(vfs.OS(), dir, storage.Identity{Node: "n", Cluster: "c"})
	must(err)
	must(d.RaiseFormat(format))
	shard := d.ShardDir(id, 0)
	l, err := storage.Create(storage.Options{FS: d.FS(), Dir: shard, ID: id})
	must(err)
	must(l.Append(append(w.Checkpoint(1, 0), w.Records([]byte("damaged")))...))
	_, err = l.Flush()
	must(err)
	b = w.Assign(b)
	b.Assign(batch.Assigned{Sequence: b.Sequence(), BaseOffset: b.BaseOffset(), Generation: b.Generation(), AppendTime: b.AppendTime(), Flushed: b.Sequence()})
	must(errors.Join(l.Append(b), l.Close(), d.Close()))
	names, err := filepath.Glob(filepath.Join(shard, "*"+segment.Suffix))
	must(err)
	file, err := os.ReadFile(names[0])
	must(err)
	must(os.WriteFile(names[0], bytes.Replace(file, []byte("damaged"), []byte("DAMAGED"), 1), 0o600))
	return dir
}

// R17: a repair keeps every id, with its key if the directory or a batch shows format version 10.
func TestLogRepairKeepsDedupIDs(t *testing.T) {
	build := func(keys ...string) batch.Batch {
		builder := batch.NewBuilder(batch.Limits{})
		builder.ShareIDs()
		for _, key := range keys {
			r := batch.Record{Key: []byte(key), Value: []byte("v"), Headers: []batch.Header{{Key: batch.DedupHeader, Value: []byte("x")}}}
			if err := builder.Add(r); err != nil {
				t.Fatal(err)
			}
		}
		b, err := builder.Build(9, 1, batch.None)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	winners, err := batch.NewBuilder(batch.Limits{}).Winners(build("a", "b", "c"), batch.PackFates([]batch.Fate{batch.FateDuplicate}))
	if err != nil {
		t.Fatal(err)
	}
	row := func(key string, offset int) string {
		return fmt.Sprintf("{Hash:%x Offset:%d ", batch.HashID([]byte("x"), []byte(key)), offset)
	}
	for name, c := range map[string]struct {
		format int
		stored batch.Batch
		want   []string
	}{
		"version 9":  {9, build("a"), []string{" dedup {Stored:[{ID:x Offset:1 "}},
		"version 10": {10, build("a"), []string{" dedup_hashes {", row("a", 1)}},
		"winners":    {9, winners, []string{row("b", 1), row("c", 2), " producer_fates {ID:9 Losers:map[1:1]}", "0/2\tc\tv"}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := damagedLog(t, c.format, c.stored)
			if got := (clitest.Shell{}).Run(t.Context(), "log", "repair", dir, "--accept-loss"); got.Code != 0 {
				t.Fatalf("repair: %+v", got)
			}
			got := clitest.Shell{}.Run(t.Context(), "log", "dump", dir, "--control")
			for _, want := range c.want {
				if got.Code != 0 || !strings.Contains(got.Out, want) {
					t.Errorf("%q is not in %+v", want, got)
				}
			}
		})
	}
}
