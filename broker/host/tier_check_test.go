// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage/tier"
	"margay.dev/storage/tier/tiertest"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// newKeepingTrio returns brokers that have uploaded several segments, and keep them for a minute. The
// followers have stored them in larger runs than the leader, so their bytes differ.
func newKeepingTrio(t *testing.T) *trio {
	x := newTrio(t, func(l *control.Log) { l.Tiered, l.SegmentBytes, l.LocalMaxAge = true, 4<<10, time.Minute })
	x.b.slow = true
	x.fillSegments(x.a)
	x.b.slow = false
	x.run(2 * time.Second)
	return x
}

// agedOut is long enough for the segments of a [newKeepingTrio] to leave the disks.
const agedOut = 75 * time.Second

func (x *trio) failOver() {
	x.a.cutOff = true
	x.elect(x.b, 2)
	x.run(2 * time.Second)
}

func (x *trio) object(name string) []byte {
	x.t.Helper()
	data, err := x.store.Get(x.t.Context(), name, 0, 1<<20)
	x.want(err == nil, "get: %v", err)
	return data
}

func (x *trio) removeObject(name string) {
	x.want(x.store.Delete(x.t.Context(), name) == nil, "%s cannot be deleted", name)
}

func (x *trio) damageObject(name string) {
	data := x.object(name)
	data[len(data)/2]++
	tiertest.Put(x.t, x.store, name, data)
}

// wantReadFromTheStore checks that the files below a sequence are gone, and that m still reads every batch.
func (x *trio) wantReadFromTheStore(m *member, end uint64) {
	x.t.Helper()
	s := x.shard(m)
	x.want(s.View().LocalStart().Sequence >= end, "the files begin at %+v: %+v", s.View().LocalStart(), m.Host().TierStats())
	for next := range end {
		data, err := s.Read(nil, next, 1)
		x.want(err == nil && batch.Batch(data).Sequence() == next, "read batch %d: %v", next, err)
	}
}

func TestFaultyObjectIsUploadedAgainBeforeItsSegmentLeaves(t *testing.T) {
	for fault, spoil := range map[string]func(*trio, string){
		"missing":   (*trio).removeObject,
		"damaged":   (*trio).damageObject,
		"truncated": func(x *trio, name string) { tiertest.Put(x.t, x.store, name, x.object(name)[:200]) },
	} {
		t.Run(fault+" under the same leader", func(t *testing.T) {
			x := newKeepingTrio(t)
			name, end := x.storedNames()[1], x.shard(x.a).View().Manifest.End().Sequence
			was := x.object(name)
			spoil(x, name)
			x.run(agedOut)
			x.wantReadFromTheStore(x.a, end)
			x.want(bytes.Equal(x.object(name), was), "the object has other bytes")
			x.wantOnlyRowsStored(x.a)
		})
		t.Run(fault+" under another leader", func(t *testing.T) {
			x := newKeepingTrio(t)
			end := x.shard(x.a).View().Manifest.End().Sequence
			x.failOver()
			spoil(x, x.storedNames()[1])
			x.run(agedOut)
			x.want(x.shard(x.b).View().Manifest.Rows[1].Generation == 2, "the row was not replaced")
			x.wantReadFromTheStore(x.b, end)

			x.a.cutOff = false
			x.run(2 * time.Second)
			x.b.cutOff = true
			x.elect(x.c, 3)
			x.run(2 * time.Second)
			x.wantReadFromTheStore(x.c, end)
		})
	}
}

func TestNewLeaderFillsAnEmptiedStore(t *testing.T) {
	x := newKeepingTrio(t)
	all := x.storedNames()
	for _, name := range append(all, tier.OwnerName) {
		x.removeObject(name)
	}
	x.failOver()
	x.want(tier.Claim(t.Context(), x.store, tier.Owner{Cluster: "c1"}) == nil, "the claim failed")
	x.run(retried)
	x.wantOnlyRowsStored(x.b)
	x.want(len(x.storedNames()) == len(all)+1, "one checkpoint should replace all rows, but the objects are %q", x.storedNames())
}

func TestFullDiskKeepsSegmentsThatCannotBeChecked(t *testing.T) {
	for cause, spoil := range map[string]func(*trio){
		"input/output error": func(x *trio) { x.storeFaults.Add(&faultfs.Rule{Err: syscall.EIO}) },
		"another owner":      func(x *trio) { tier.Claim(t.Context(), x.store, tier.Owner{Cluster: "c2"}) },
		"read-only": func(x *trio) {
			x.removeObject(x.storedNames()[0])
			x.storeFaults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Rename}, Err: syscall.EROFS})
		},
	} {
		t.Run(cause, func(t *testing.T) {
			x := newKeepingTrio(t)
			end := x.shard(x.a).View().Manifest.End().Sequence
			spoil(x)
			x.c.disk.SetCapacity(x.c.disk.Used())
			x.fillSegments(x.a)
			x.run(retried)
			x.want(x.shard(x.a).View().LocalStart().Sequence == 0, "segments have left the disks")
			failure := x.a.Host().TierStats().Failure
			x.want(failure != nil && strings.Contains(failure.Error(), cause), "the failure is %v", failure)

			x.storeFaults.Clear()
			x.want(tier.Claim(t.Context(), x.store, tier.Owner{Cluster: "c1"}) == nil, "the claim failed")
			x.run(30 * time.Second) // two backoffs, and still below the local age limit
			x.wantReadFromTheStore(x.a, end)
		})
	}
}

func TestCheckExpiresWhileTheLeaderStalls(t *testing.T) {
	x := newKeepingTrio(t)
	name, end := x.storedNames()[0], x.shard(x.a).View().Manifest.End().Sequence
	x.storeFaults.Add(&faultfs.Rule{Hook: func(c faultfs.Call) { x.a.slow = x.a.slow || strings.HasSuffix(c.Name, name) }})
	x.await(agedOut, "the check", func() bool { return x.a.slow })
	x.storeFaults.Clear()
	x.removeObject(name)
	x.run(6 * time.Second)
	x.a.slow = false
	x.run(retried)
	x.wantReadFromTheStore(x.a, end)
}

func TestSegmentsLeaveASmallDiskBeforeItIsFull(t *testing.T) {
	for _, segmentBytes := range []int64{256 << 10, 256 << 20} {
		x := newTrio(t, func(l *control.Log) { l.Tiered, l.SegmentBytes = true, segmentBytes })
		for _, m := range x.all() {
			m.disk.SetCapacity(m.disk.Used() + 6<<20)
		}
		random, value := rand.NewChaCha8([32]byte{}), make([]byte, 64<<10)
		for id := uint64(1); id <= 200; id++ {
			random.Read(value)
			x.want(x.shard(x.a).Submit(hosttest.Request(t, x.answers, id, value)) == nil, "publish %d was not queued", id)
			x.settle()
			x.want(x.acked(id), "with segments of %d bytes, publish %d was refused", segmentBytes, id)
		}
	}
}
