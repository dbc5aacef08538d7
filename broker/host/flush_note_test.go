// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"errors"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
)

// openWithDamagedEnd flips a bit in the last record of a killed node's log, and opens that.
func openWithDamagedEnd(t *testing.T, killed *memfs.FS, dir *storage.Dir, id batch.LogID) error {
	t.Helper()
	name := path.Join(dir.ShardDir(id, 0), segment.Name(0))
	data, err := vfs.ReadFile(killed, name, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	data[strings.LastIndex(string(data), "value-")] ^= 1
	if err := vfs.WriteFile(killed, name, data); err != nil {
		t.Fatal(err)
	}
	_, _, err = storage.Open(storage.Options{FS: killed, Dir: dir.ShardDir(id, 0), ID: id, FlushNote: dir.Marker(id, 0)}, nil)
	return err
}

// S3
func TestDamageInTheLastRecordOfAnIdleLogIsReported(t *testing.T) {
	for name, x := range map[string]struct {
		records uint64
		killed  bool // right after the records
	}{"burst": {records: 20}, "one record": {records: 1}, "burst and kill": {records: 20, killed: true}} {
		synctest.Test(t, func(t *testing.T) {
			fs, l := memfs.New(nil), hosttest.Log(nil)
			plane := hosttest.NewPlane(l)
			r, answers := hosttest.Start(t, fs, plane), hosttest.NewAnswers()
			for i := range x.records {
				if _, err := hosttest.Ask(t, r.Shard(l.ID, 0), answers, hosttest.Request(t, answers, i+1, hosttest.Value(i))); err != nil {
					t.Fatal(err)
				}
			}
			if x.killed {
				fs = fs.Clone()
				r.Stop()
				r = hosttest.Start(t, fs, plane)
				r.Shard(l.ID, 0)
			}
			time.Sleep(3 * time.Second)
			if _, ok := errors.AsType[*storage.CorruptError](openWithDamagedEnd(t, fs.Clone(), r.Dir, l.ID)); !ok {
				t.Errorf("%s: the damage passes for a torn tail", name)
			}
			fs.ResetStats()
			time.Sleep(time.Minute)
			for file := range fs.Stats().Written {
				if strings.Contains(file, l.ID.String()) {
					t.Errorf("%s: the idle shard wrote %s", name, file)
				}
			}
		})
	}
}
