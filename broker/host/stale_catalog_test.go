// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/router"
	"margay.dev/storage"
	"margay.dev/storage/vfs/memfs"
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

// saver is a control plane that has saved the catalog up to a version.
type saver struct {
	host.ControlPlane
	version uint64
}

func (s *saver) SaveAttempted() uint64 { return s.version }

func TestDeletedLogIsKeptUntilTheCatalogIsSaved(t *testing.T) {
	x := newTrio(t, nil)
	plane := &saver{version: x.catalog.Version}
	d := &member{table: router.NewTable("d"), disk: memfs.New(rand.New(rand.NewPCG(1, 1))), plane: plane}
	x.boot(d, "d", func(dir *storage.Dir) brokerapi.Incarnation {
		return brokerapi.Incarnation{Disk: dir.Disk(), StartID: "d"}
	})
	x.want(d.disk.MkdirAll(d.dir.ShardDir(x.catalog.Logs[0].ID, 0)) == nil, "mkdir failed")
	next := x.catalog
	next.Logs, next.Nodes, next.Assignments = slices.Clone(next.Logs), append(slices.Clone(next.Nodes), d.node), nil
	next.Version, next.Logs[0].Deleted = next.Version+1, true
	d.Apply(t.Context(), next)
	x.want(x.hasFiles(d), "the log was removed before its deletion was saved")
	plane.version, x.now = next.Version, x.now+time.Second
	d.Again(t.Context())
	x.want(!x.hasFiles(d), "the log was not removed after its deletion was saved")
}

// The copy has promised a generation that the catalog does not know.
func TestCopyRetiredByARestoredCatalogIsSetAside(t *testing.T) {
	x := newTrio(t, nil)
	x.publish(x.a)
	x.a.cutOff, x.favored = true, x.c
	x.sending = func(m *replica.Message) { x.b.cutOff = x.b.cutOff || m.Kind == replica.Vote }
	x.await(10*time.Second, "the campaign", func() bool { return x.b.cutOff })
	x.plan(func(r *brokerapi.Replication) {
		r.Version, r.Members, r.Copies, r.Retired = 2, r.Members[:2], r.Copies[:2], []string{"c"}
	})
	x.run(time.Second)
	kept, _ := x.c.disk.List("/data/lost")
	x.want(len(kept) == 1, "set aside: %v", kept)
}
