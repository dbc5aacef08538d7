// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

// copied is the segment age of a quiet trio, plus the time for a tick.
const copied = 1300 * time.Millisecond

func newQuietTrio(t *testing.T) *trio {
	return newTrio(t, func(l *control.Log) { l.Tiered, l.SegmentAge, l.LocalMaxAge = true, time.Second, time.Second })
}

// trickle publishes n records, each in a segment age of its own.
func (x *trio) trickle(m *member, n int) {
	x.t.Helper()
	for range n {
		x.want(x.acked(x.publish(m)), "a publish was not acknowledged")
		x.run(copied)
	}
}

func (x *trio) storedParts() (parts []tier.Part) {
	for _, name := range x.storedNames() {
		if p, ok := tier.ParsePart(name); ok {
			parts = append(parts, p)
		}
	}
	return parts
}

// wantChain checks that n parts hold all records after the last row.
func (x *trio) wantChain(m *member, n int) {
	x.t.Helper()
	v, chains := x.shard(m).View(), tier.Chains(x.storedParts())
	x.want(len(chains) == 1 && len(chains[0]) == n, "the chains are %v, want one of %d parts", chains, n)
	x.want(chains[0][0].Name.From == v.Manifest.End().Sequence && chains[0][n-1].ToOffset == v.Ceiling, "the chain is %v, and the view %+v", chains[0], v)
}

func TestQuietStreamStoresBytesInProportionToItsRecords(t *testing.T) {
	x := newQuietTrio(t)
	grow := func(n int) (bytes int64) {
		x.trickle(x.a, n)
		objects, err := x.store.List(t.Context(), tier.LogPrefix(x.catalog.Logs[0].ID))
		x.want(err == nil, "list: %v", err)
		for _, o := range objects {
			bytes += o.Size
		}
		return bytes
	}
	first, second, third := grow(40), grow(100), grow(100)
	x.want(third-second < (second-first)*11/10, "100 records took %d bytes, and the next 100 took %d", second-first, third-second)
	x.wantChain(x.a, 240-32)
}

func TestIdleShardLeavesItsLogAndTheStoreAlone(t *testing.T) {
	for _, records := range []int{2, 34} { // without and with parts
		x := newQuietTrio(t)
		x.trickle(x.a, records)
		x.run(3 * time.Second)
		length := x.shard(x.a).View().Length
		x.storeFaults.Add(&faultfs.Rule{Hook: func(c faultfs.Call) { t.Errorf("%s of %s", c.Op, c.Name) }})
		x.run(time.Minute)
		x.storeFaults.Clear()
		x.want(x.shard(x.a).View().Length == length, "the log has grown")
	}
}

func TestNextLeaderContinuesTheIntactParts(t *testing.T) {
	x := newQuietTrio(t)
	x.trickle(x.a, 32+5)
	x.want(x.store.Delete(t.Context(), x.storedParts()[2].String()) == nil, "the deletion failed")
	x.a.cutOff = true
	x.elect(x.b, 2)
	x.run(2 * time.Second)
	x.wantChain(x.b, 3)
	x.trickle(x.b, 1)
	x.wantChain(x.b, 4)
	x.fillOpenSegment(x.b)
	x.run(copied)
	x.wantOnlyRowsStored(x.b)
}

// fillOpenSegment publishes enough for the next tick to close the 33rd segment.
func (x *trio) fillOpenSegment(m *member) {
	for state, _ := x.shard(m).LogState(); state.SegmentBytes < 140<<10; state, _ = x.shard(m).LogState() {
		x.publish(m)
	}
}

func TestOutageOfTheStoreAddsNoRowForEachSegmentAge(t *testing.T) {
	x := newQuietTrio(t)
	x.storeFaults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Create}, Err: syscall.EIO})
	x.trickle(x.a, 40)
	x.storeFaults.Clear()
	x.run(retried)
	x.wantChain(x.a, 1)

	x.storeFaults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Create}, Err: syscall.EIO})
	x.trickle(x.a, 1)
	x.want(x.a.Host().TierStats().Failure != nil, "a part that fails is not reported")
	x.storeFaults.Clear()
	x.deleteLog()
	x.want(x.storedNames() == nil, "the deleted log has left %q", x.storedNames())
}

func TestPartsStayWhileTheirSegmentsObjectIsMissing(t *testing.T) {
	x := newQuietTrio(t)
	x.trickle(x.a, 32+3)
	parts := x.storedParts()
	x.storeFaults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Remove}, Err: syscall.EIO})
	x.fillOpenSegment(x.a)
	x.run(3 * time.Second) // the segment leaves the disks
	x.storeFaults.Clear()
	row := x.shard(x.a).View().Manifest.Rows[32]
	x.want(x.store.Delete(t.Context(), tier.NameOf(x.catalog.Logs[0].ID, 0, row).String()) == nil, "the deletion failed")
	x.run(time.Second)
	x.want(len(parts) == 3 && slices.Equal(x.storedParts(), parts), "%v remain of %v", x.storedParts(), parts)
}
