// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"errors"
	"math"
	"path"
	"testing"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

// newSegmentedTrio returns a trio whose log has several sealed segments, and their descriptions.
func newSegmentedTrio(t *testing.T) (*trio, []storage.SegmentInfo) {
	t.Helper()
	x := newTrio(t, func(l *control.Log) { l.SegmentBytes = 4 << 10 })
	for range 100 {
		x.publish(x.a)
	}
	return x, x.a.Host().Copies()[0].Log.Segments()
}

func (x *trio) segmentFile(m *member, s storage.SegmentInfo) string {
	return path.Join(m.dir.ShardDir(x.catalog.Logs[0].ID, 0), segment.Name(s.BaseSequence))
}

func (x *trio) flip(m *member, s storage.SegmentInfo, pos int64) {
	data, err := vfs.ReadFile(m.disk, x.segmentFile(m, s), 1<<20)
	x.want(err == nil, "read: %v", err)
	f, err := m.disk.OpenFile(x.segmentFile(m, s))
	x.want(err == nil, "open: %v", err)
	_, err = f.WriteAt([]byte{data[pos] ^ 1}, pos)
	x.want(errors.Join(err, f.Close()) == nil, "write: %v", err)
}

// scrub reports the first damage in m's copy, and returns whether there is any.
func (x *trio) scrub(m *member) bool {
	c := m.Host().Copies()[0]
	err := storage.Walk(c.Log, 0, math.MaxUint64, func(uint64, []byte) error { return nil })
	if damage, ok := errors.AsType[*storage.CorruptError](err); ok {
		m.Host().ReportDamage(c.Ref, damage)
	}
	return err != nil
}

func (x *trio) wantIntact() {
	x.t.Helper()
	for _, m := range x.all() {
		hb := m.Host().Heartbeat()
		x.want(!x.scrub(m) && len(hb.Damaged)+len(hb.Losses) == 0, "%s is still damaged: %+v", m.node.ID, hb)
	}
	x.wantSameLogs()
}

func TestSegmentsAreRepairedFromPeers(t *testing.T) {
	for name, damage := range map[string]func(x *trio, m *member, i int, all []storage.SegmentInfo){
		"different segments": func(x *trio, m *member, i int, all []storage.SegmentInfo) { x.flip(m, all[i], 2000) },
		"one segment":        func(x *trio, m *member, i int, all []storage.SegmentInfo) { x.flip(m, all[1], int64(1+i)*1000) },
		"intact on one copy": func(x *trio, m *member, i int, all []storage.SegmentInfo) {
			x.flip(m, all[1], int64(1+i)*1000)
			x.flip(m, all[1], int64(1+(i+1)%3)*1000)
		},
		"two segments of each copy": func(x *trio, m *member, i int, all []storage.SegmentInfo) {
			x.flip(m, all[i], 10)
			x.flip(m, all[i+1], 2000)
		},
		"missing file": func(x *trio, m *member, i int, all []storage.SegmentInfo) {
			x.want(m.disk.Remove(x.segmentFile(m, all[i])) == nil, "cannot remove the file")
		},
	} {
		t.Run(name, func(t *testing.T) {
			x, segments := newSegmentedTrio(t)
			for i, m := range x.all() {
				damage(x, m, i, segments)
				x.want(x.scrub(m), "the damage is not found")
			}
			x.run(20 * time.Second)
			x.wantIntact()
			leader := x.awaitLeader(0, x.all()...) // a damaged leader hands over
			x.want(x.acked(x.publish(leader)), "the leader does not serve")
		})
	}
}

func TestRepairWaitsForPeersAndThenStalls(t *testing.T) {
	x, segments := newSegmentedTrio(t)
	repairing := func() bool { return x.c.Host().Heartbeat().Damaged[0].Repairing }
	x.flip(x.c, segments[0], 2000)
	x.scrub(x.c)
	x.a.slow, x.b.slow = true, true
	x.run(10 * time.Second)
	x.want(repairing(), "the copy may be excluded before its peers could reply")
	x.run(10 * time.Second)
	x.want(!repairing(), "the copy is never replaced")
	x.b.slow = false
	x.run(10 * time.Second)
	x.wantIntact()
}

func TestDamageBeyondRepairLetsTheCopyBeReplaced(t *testing.T) {
	for name, damage := range map[string]func(*trio, []storage.SegmentInfo){
		"newest segment": func(x *trio, all []storage.SegmentInfo) { x.flip(x.c, all[len(all)-1], 60) },
		"one batch of all copies": func(x *trio, all []storage.SegmentInfo) {
			for _, m := range x.all() {
				x.flip(m, all[0], 2000)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			x, segments := newSegmentedTrio(t)
			damage(x, segments)
			x.scrub(x.c)
			x.run(time.Second)
			hb := x.c.Host().Heartbeat()
			x.want(len(hb.Damaged) == 1 && !hb.Damaged[0].Repairing, "heartbeat: %+v", hb)
		})
	}
}

func TestLeaderChecksItsLogBeforeCopiesAreDropped(t *testing.T) {
	x, segments := newSegmentedTrio(t)
	x.flip(x.a, segments[2], 2000)
	x.b.cutOff, x.c.cutOff = true, true // so that a can neither repair its copy nor hand over
	x.run(5 * time.Second)
	x.plan(func(r *brokerapi.Replication) { r.Move = &brokerapi.Move{From: r.Members, To: []string{"a"}} })
	x.run(time.Second)
	hb := x.a.Host().Heartbeat()
	x.want(hb.Progress[0].Unchecked && len(hb.Damaged) == 1, "heartbeat: %+v", hb)
	x.b.cutOff, x.c.cutOff = false, false
	x.run(5 * time.Second)
	x.want(!x.awaitLeader(0, x.all()...).Host().Heartbeat().Progress[0].Unchecked, "the check does not end")
	x.wantIntact()
}
