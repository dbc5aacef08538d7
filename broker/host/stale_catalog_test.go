// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"margay.dev/broker/host"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

func TestSavedCatalogRemovesNoDeletedLog(t *testing.T) {
	x := newTrio(t, nil)
	d := x.add("d")
	x.want(d.disk.MkdirAll(d.dir.ShardDir(x.catalog.Logs[0].ID, 0)) == nil, "mkdir failed")
	saved := x.catalog
	saved.Logs, saved.Nodes, saved.Assignments = slices.Clone(saved.Logs), saved.Nodes[:3], nil
	saved.Logs[0].Deleted = true
	d.Apply(t.Context(), saved)
	x.want(x.hasFiles(d), "a catalog that does not list this process removed the log")
	saved.Nodes = x.catalog.Nodes
	d.Apply(t.Context(), saved)
	x.want(!x.hasFiles(d), "the current catalog did not remove the log")
}

func TestCopyRetiredByARestoredCatalogIsSetAside(t *testing.T) {
	x := newTrio(t, nil)
	x.publish(x.a)
	x.elect(x.c, 5)
	x.a.cutOff, x.b.cutOff = true, true
	x.change(retireC)
	x.catalog.Assignments[0].Leader, x.catalog.Assignments[0].Generation = "a", 1
	x.change(func(r *control.Replication) { r.Changing = false })
	kept, _ := x.c.disk.List("/data/lost")
	x.want(len(kept) == 1, "set aside: %v", kept)
}

func TestLineageFaultsDoNotCountAsAWipe(t *testing.T) {
	const file = "/data/lineage.json"
	for name, fault := range map[string]func(*faultfs.FS) error{
		"missing": func(f *faultfs.FS) error { return f.Remove(file) },
		"changed": func(f *faultfs.FS) error {
			return vfs.WriteFile(f, file, []byte(`{"since":1,"branch":"other","checksum":"00000000"}`))
		},
		"unwritable": func(f *faultfs.FS) error {
			f.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Create}, Err: vfs.ErrFull})
			return nil
		},
	} {
		disk := faultfs.Wrap(memfs.New(rand.New(rand.NewPCG(1, 1))))
		var runs []control.Incarnation
		for i := range 4 {
			dir, err := storage.OpenDir(disk, "/data", storage.Identity{Node: "a", Cluster: "c1"})
			if err == nil && i == 2 {
				err = fault(disk)
			}
			if err != nil {
				t.Fatal(err)
			}
			run := host.NewIncarnation(dir, strconv.Itoa(i))
			for _, earlier := range runs {
				if !run.Continues(earlier) {
					t.Errorf("%s: %+v does not continue %+v", name, run, earlier)
				}
			}
			runs = append(runs, run)
			disk.Clear()
			if err := dir.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}
