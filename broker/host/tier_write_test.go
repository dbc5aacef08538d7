// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/shard"
	"margay.dev/storage/tier"
	"margay.dev/storage/tier/tiertest"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

// retried is longer than any backoff of a leader or a purge.
const retried = 20 * time.Second

func newUploadingTrio(t *testing.T) *trio {
	return newTrio(t, func(l *control.Log) { l.Tiered, l.SegmentBytes, l.LocalMaxBytes = true, 4<<10, 8<<10 })
}

// fillSegments publishes about six segments.
func (x *trio) fillSegments(m *member) {
	x.t.Helper()
	for range 120 {
		x.want(x.acked(x.publish(m)), "a publish was not acknowledged")
	}
	x.run(time.Second)
}

func (x *trio) storedNames() (names []string) {
	objects, err := x.store.List(x.t.Context(), tier.LogPrefix(x.catalog.Logs[0].ID))
	x.want(err == nil, "list: %v", err)
	for _, o := range objects {
		names = append(names, o.Name)
	}
	return names
}

// wantOnlyRowsStored checks that m has uploaded everything, and that the store has nothing else.
func (x *trio) wantOnlyRowsStored(m *member) {
	x.t.Helper()
	var rows []string
	for _, row := range x.shard(m).View().Manifest.Rows {
		rows = append(rows, tier.NameOf(x.catalog.Logs[0].ID, 0, row).String())
	}
	x.want(len(rows) > 0 && slices.Equal(rows, x.storedNames()), "the rows are %q, and the objects %q", rows, x.storedNames())
	stats := m.Host().TierStats()
	x.want(stats.BacklogBytes == 0 && stats.Failure == nil && stats.Warnings == nil, "the statistics are %+v", stats)
}

// trimRows trims the log past its first n rows.
func (x *trio) trimRows(m *member, n int) {
	row := x.shard(m).View().Manifest.Rows[n-1]
	done := host.Func(func(a shard.Answer) { x.want(a.Err == nil, "trim: %v", a.Err) })
	x.want(x.shard(m).Post(&shard.Trim{Offset: row.ToOffset, Sequence: row.ToSequence, To: done}, done) == nil, "the trim was refused")
	x.run(time.Second)
}

func TestLeadersUploadAndSweep(t *testing.T) {
	x := newUploadingTrio(t)
	x.fillSegments(x.a)
	x.wantOnlyRowsStored(x.a)
	u, err := x.shard(x.a).Usage(t.Context())
	state, _ := x.shard(x.a).LogState()
	newest := state.SegmentBytes + state.CheckpointBytes
	x.want(err == nil && u.Bytes < u.RemoteBytes && u.LiveBytes >= u.RemoteBytes+newest && u.LiveBytes < u.RemoteBytes+newest+100,
		"the usage is %+v with %d bytes in the newest segment: %v", u, newest, err)

	x.a.cutOff = true
	x.elect(x.b, 2)
	x.run(2 * time.Second)
	x.fillSegments(x.b)
	before := len(x.storedNames())
	x.trimRows(x.b, 2)
	x.want(len(x.storedNames()) == before-2, "%d of %d objects remain", len(x.storedNames()), before)
	x.wantOnlyRowsStored(x.b)
}

func TestStoreOfAnotherOwnerIsNotChanged(t *testing.T) {
	for want, lose := range map[error]func(*trio) error{
		tier.ErrUnclaimed: func(x *trio) error { return x.store.Delete(t.Context(), tier.OwnerName) },
		tier.ErrOtherOwner: func(x *trio) error {
			return tier.Claim(t.Context(), x.store, tier.Owner{Cluster: "c1", RestoredVersion: 7})
		},
	} {
		x := newUploadingTrio(t)
		x.fillSegments(x.a)
		x.want(lose(x) == nil, "the owner cannot be changed")
		x.storeFaults.Add(&faultfs.Rule{Hook: func(c faultfs.Call) { x.want(!c.Op.Mutates(), "%s of %s", c.Op, c.Name) }})
		x.fillSegments(x.a)
		x.trimRows(x.a, 2)
		x.run(retried)
		stats := x.a.Host().TierStats()
		x.want(errors.Is(stats.Failure, want) && stats.BacklogBytes > 16<<10 && stats.BacklogAge >= retried, "the statistics are %+v", stats)

		x.storeFaults.Clear()
		x.want(tier.Claim(t.Context(), x.store, tier.Owner{Cluster: "c1"}) == nil, "the claim failed")
		x.run(retried)
		x.wantOnlyRowsStored(x.a)
	}
}

func TestFailedUploadsBackOffAndLeaveNothing(t *testing.T) {
	x := newUploadingTrio(t)
	renames := &faultfs.Rule{Ops: []faultfs.Op{faultfs.Rename}, Err: syscall.EIO}
	x.storeFaults.Add(renames, &faultfs.Rule{Ops: []faultfs.Op{faultfs.Remove}, Err: syscall.EIO})
	x.fillSegments(x.a)
	x.run(retried)
	v := x.shard(x.a).View()
	x.want(renames.Seen() > 4 && renames.Seen() < 12 && v.LocalStart().Sequence == 0, "%d attempts led to %+v", renames.Seen(), v.Manifest)
	x.storeFaults.Clear()
	x.run(retried)
	x.trimRows(x.a, 1) // its sweep finds the unfinished files
	x.wantOnlyRowsStored(x.a)
}

func TestNewLeaderReportsAMissingObject(t *testing.T) {
	x := newUploadingTrio(t)
	x.fillSegments(x.a)
	lost := x.storedNames()[0]
	data, err := x.store.Get(t.Context(), lost, 0, 1<<20)
	x.want(err == nil, "get: %v", err)
	x.want(x.store.Delete(t.Context(), lost) == nil, "the deletion failed")
	x.a.cutOff = true
	x.elect(x.b, 2)
	x.run(2 * time.Second)
	warnings := x.b.Host().TierStats().Warnings
	x.want(len(warnings) == 1 && strings.Contains(warnings[0].Message, lost), "the warnings are %v", warnings)
	tiertest.Put(t, x.store, lost, data)
	x.run(retried)
	x.wantOnlyRowsStored(x.b)
}

func TestExportPostponesTheSweep(t *testing.T) {
	x := newUploadingTrio(t)
	x.fillSegments(x.a)
	all := x.storedNames()
	var exported []string
	trimmed := false
	err := x.shard(x.a).ExportTiers(t.Context(), true, func(file string, _ []byte) error {
		if !trimmed {
			trimmed = true
			x.trimRows(x.a, 2)
		}
		if !strings.HasSuffix(file, ".seg") {
			exported = append(exported, tier.ShardPrefix(x.catalog.Logs[0].ID, 0)+file)
		}
		return nil
	})
	x.want(err == nil && slices.Equal(exported, all), "exported %q of %q: %v", exported, all, err)
	x.run(time.Second)
	x.wantOnlyRowsStored(x.a)
}

func (x *trio) forgotten() int { return x.a.plane.(*forgetful).forgotten }

func TestDeletedLogIsForgottenAfterItsObjects(t *testing.T) {
	x := newUploadingTrio(t)
	x.fillSegments(x.a)
	x.want(x.store.Delete(t.Context(), tier.OwnerName) == nil, "the store cannot be unmounted")
	all := x.storedNames()
	x.deleteLog()
	x.want(slices.Equal(x.storedNames(), all) && x.forgotten() == 0, "the log was forgotten, or an unclaimed store changed")
	x.want(errors.Is(x.a.Host().TierStats().Failure, tier.ErrUnclaimed), "no failure is reported")
	x.want(tier.Claim(t.Context(), x.store, tier.Owner{Cluster: "c1"}) == nil, "the claim failed")
	x.run(retried)
	x.want(x.storedNames() == nil && x.forgotten() > 0 && x.a.Host().TierStats().Failure == nil, "the store has %q", x.storedNames())
}

func TestDeletedLogLeavesAnotherOwnersObjects(t *testing.T) {
	x := newUploadingTrio(t)
	x.fillSegments(x.a)
	x.want(tier.Claim(t.Context(), x.store, tier.Owner{Cluster: "c2"}) == nil, "the claim failed")
	all := x.storedNames()
	x.deleteLog()
	x.want(slices.Equal(x.storedNames(), all) && x.forgotten() > 0, "the store has %q", x.storedNames())
}

func TestDeletionKeepsOnlyUploadsWithoutContact(t *testing.T) {
	for _, contactReturns := range []bool{false, true} {
		x := newUploadingTrio(t)
		x.fillSegments(x.a)
		confirmed := len(x.storedNames())
		x.a.unvouched = true
		x.fillSegments(x.a)
		want := x.storedNames()[confirmed:]
		x.want(len(want) > 0, "nothing was uploaded without contact")
		if contactReturns {
			x.a.unvouched, want = false, nil
			x.run(time.Second)
			x.wantOnlyRowsStored(x.a)
		}
		x.deleteLog()
		x.want(slices.Equal(x.storedNames(), want) && x.forgotten() > 0, "the store has %q, want %q", x.storedNames(), want)
	}
}

// With real goroutines: a store that hangs in the middle of an upload holds up neither publishes nor a stop.
func TestHungStoreBlocksNoPublishAndNoStop(t *testing.T) {
	var hang, hung atomic.Bool
	back := make(chan struct{})
	defer close(back)
	hook := func(faultfs.Call) {
		if hang.Load() {
			hung.Store(true)
			<-back
		}
	}
	mount := faultfs.Wrap(memfs.New(rand.New(rand.NewPCG(1, 1))), &faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Hook: hook})
	dir := tier.NewDir(mount, "/store")
	if err := errors.Join(dir.Create(), tier.Claim(t.Context(), dir, tier.Owner{Cluster: "c1"})); err != nil {
		t.Fatal(err)
	}
	l := hosttest.Log(func(l *control.Log) { l.Tiered, l.SegmentBytes, l.MaxBytes = true, 4<<10, 12<<10 })
	r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l), func(c *host.Config) {
		c.Tier = host.TierConfig{Store: tier.Interruptible(dir), UploadRate: 1 << 30}
	})
	s, answers, sent := r.Shard(l.ID, 0), hosttest.NewAnswers(), uint64(0)
	publishUntil := func(what string, done func(host.TierStats) bool) {
		hosttest.Eventually(t, what, func() bool {
			sent++
			if err := putBatch(t, s, answers, sent, 10); err != nil {
				t.Fatal(err)
			}
			return done(r.Host.TierStats())
		})
	}
	publishUntil("uploads and retention", func(stats host.TierStats) bool { return stats.RemoteBytes > 0 && s.View().Start.Offset > 0 })
	hang.Store(true)
	publishUntil("a backlog", func(stats host.TierStats) bool { return hung.Load() && stats.BacklogBytes > 8<<10 })
	r.Stop()
}
