// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"strings"
	"syscall"
	"testing"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

func TestNoShardOpensBeforeTheDirectoryHasRecordedTheFormat(t *testing.T) {
	mem := memfs.New(nil)
	if err := mem.MkdirAll("/data"); err != nil {
		t.Fatal(err)
	}
	stamp := `{"format_version": 6, "node": "n1", "cluster": "c1", "disk": "00", "starts": 1}`
	if err := vfs.WriteFile(mem, "/data/identity.json", []byte(stamp)); err != nil {
		t.Fatal(err)
	}
	failStamp := &faultfs.Rule{
		Ops: []faultfs.Op{faultfs.Rename}, Path: func(name string) bool { return name == "/data/identity.json" },
		Skip: 1, // the start's own write
		Max:  3, Err: syscall.EIO,
	}
	checkStamp := &faultfs.Rule{
		Ops: []faultfs.Op{faultfs.MkdirAll, faultfs.Create}, Path: func(name string) bool { return strings.HasPrefix(name, "/data/shards/") },
		Hook: func(c faultfs.Call) {
			if version, err := storage.ReadFormat(mem, "/data"); version != int(control.FormatMinimum) {
				t.Errorf("%s %s at format version %d (%v)", c.Op, c.Name, version, err)
			}
		},
	}
	l := hosttest.Log(func(*control.Log) {})
	r := hosttest.Start(t, faultfs.Wrap(mem, failStamp, checkStamp), hosttest.NewPlane(l))
	r.Shard(l.ID, 0) // without another change of the catalog
}
