// SPDX-License-Identifier: Apache-2.0

package host_test

import (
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
		Err:  syscall.EIO,
	}
	faults, l := faultfs.Wrap(mem, failStamp), hosttest.Log(func(*control.Log) {})
	r := hosttest.Start(t, faults, hosttest.NewPlane(l)) // it waits for the shards that are opening
	if shards, err := r.Dir.List(); len(shards) > 0 || err != nil {
		t.Errorf("the directory has the shards %v at format version %d (%v)", shards, r.Dir.Format(), err)
	}
	if r.Host.SharesIDs() {
		t.Error("the host shares ids before the directory has recorded their version")
	}
	faults.Clear()
	r.Shard(l.ID, 0) // without another change of the catalog
	if version, err := storage.ReadFormat(mem, "/data"); version != int(control.NewestFormat()) {
		t.Errorf("the format version is %d (%v)", version, err)
	}
	if !r.Host.SharesIDs() {
		t.Error("the host does not share ids")
	}
}
