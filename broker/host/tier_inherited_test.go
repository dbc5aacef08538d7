// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"bytes"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/storage/segment"
	"margay.dev/storage/tier/tiertest"
	"margay.dev/storage/vfs/faultfs"
)

// failUploadsAfterStoring has the store keep an object although its upload fails, and returns its name. The
// follower b stores the segment in larger runs than the leader, so its bytes differ.
func (x *trio) failUploadsAfterStoring() string {
	x.storeFaults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.SyncDir}, Err: syscall.EIO})
	x.b.slow = true
	x.fillSegments(x.a)
	x.b.slow = false
	x.run(2 * time.Second)
	x.want(len(x.storedNames()) == 1 && len(x.shard(x.a).View().Manifest.Rows) == 0, "the objects are %q", x.storedNames())
	return x.storedNames()[0]
}

func TestStoreOutageDuringAnUploadLeavesNoSecondCopy(t *testing.T) {
	for outage, ops := range map[string][]faultfs.Op{"of all calls": nil, "of writes": {faultfs.Create}} {
		t.Run(outage, func(t *testing.T) {
			x := newUploadingTrio(t)
			left := x.failUploadsAfterStoring()
			was := x.object(left)
			x.storeFaults.Add(&faultfs.Rule{Ops: ops, Err: syscall.EIO})
			x.failOver()
			x.run(retried)
			x.want(x.b.Host().TierStats().Warnings == nil, "the warnings are %v", x.b.Host().TierStats().Warnings)

			x.storeFaults.Clear()
			var stored []string
			x.storeFaults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Rename}, Hook: func(c faultfs.Call) { stored = append(stored, c.Name) }})
			x.run(retried)
			x.wantOnlyRowsStored(x.b)
			x.want(x.storedNames()[0] == left && bytes.Equal(x.object(left), was), "%s has changed", left)
			again := slices.ContainsFunc(stored, func(file string) bool { return strings.Contains(file, left) })
			x.want(again, "%s got a row although it may not be durable", left)
			x.wantReadFromTheStore(x.b, x.shard(x.b).View().Manifest.Rows[0].ToSequence)
		})
	}
}

// A sweep never reports the leader's own objects, so the earlier one must be the second copy.
func TestLeaderThatHasFallenBackKeepsToItsOwnObject(t *testing.T) {
	x := newUploadingTrio(t)
	left := x.failUploadsAfterStoring()
	x.failOver()
	x.run(retried)
	x.want(len(x.storedNames()) == 2, "the objects are %q", x.storedNames())

	x.storeFaults.Clear()
	x.run(retried)
	warnings := x.b.Host().TierStats().Warnings
	x.want(len(warnings) == 1 && strings.Contains(warnings[0].Message, left), "the warnings are %v", warnings)
	x.reconnect(x.a)
	x.prune(x.b, brokerapi.PruneOrder{Logs: []string{x.catalog.Logs[0].ID.String()}, Duplicates: true})
	x.wantOnlyRowsStored(x.b)
}

func TestRowOfALostLeaderStaysTrue(t *testing.T) {
	x := newUploadingTrio(t)
	left := x.cutOffDuringUpload()
	x.failOver()
	x.fillSegments(x.b)
	x.wantOnlyRowsStored(x.b)
	x.want(x.storedNames()[0] == left, "the objects are %q", x.storedNames())
}

// An earlier leader's object is deleted although its segment has no other.
func TestLateDeletionOfAnInheritedObjectLosesNothing(t *testing.T) {
	x := newUploadingTrio(t)
	left := x.cutOffDuringUpload()
	x.storeFaults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Rename}, Err: syscall.EIO})
	x.failOver() // b stands for that release, and sends the deletion now
	x.reconnect(x.a)
	x.b.cutOff = true
	x.storeFaults.Clear()
	x.elect(x.c, 3)
	x.run(2 * time.Second)
	x.fillSegments(x.c)

	x.removeObject(left) // the deletion arrives
	x.wantReadFromTheStore(x.c, x.shard(x.c).View().Manifest.Rows[0].ToSequence)
}

func TestUnusableObjectOfAnEarlierLeaderStopsNoUpload(t *testing.T) {
	const flushedField = segment.HeaderSize + 40 // in the first batch
	for fault, spoil := range map[string]func(x *trio, name string){
		"truncated": func(x *trio, name string) { tiertest.Put(x.t, x.store, name, x.object(name)[:200]) },
		"an impossible flushed length": func(x *trio, name string) {
			data := x.object(name)
			data[flushedField+5]++
			tiertest.Put(x.t, x.store, name, data)
		},
		"another hash": func(x *trio, name string) {
			tiertest.Put(x.t, x.store, name[:len(name)-16]+"0000000000000001", x.object(name))
			x.removeObject(name)
		},
		"unreadable": func(x *trio, name string) {
			isObject := func(file string) bool { return strings.HasSuffix(file, name) }
			x.storeFaults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.ReadAt}, Path: isObject, Err: syscall.EIO})
		},
	} {
		t.Run(fault, func(t *testing.T) {
			x := newUploadingTrio(t)
			spoil(x, x.cutOffDuringUpload())
			x.failOver()
			x.fillSegments(x.b)
			x.run(retried)
			rows := x.shard(x.b).View().Manifest.Rows
			x.want(len(rows) > 1 && rows[0].Generation == 2, "the rows are %+v", rows)
			x.wantReadFromTheStore(x.b, rows[0].ToSequence)
		})
	}
}
