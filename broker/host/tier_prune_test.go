// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/storage/tier/tiertest"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

func (x *trio) prune(m *member, order brokerapi.PruneOrder) []control.TierLeftover {
	x.t.Helper()
	result, err := m.Host().PruneTier(x.t.Context(), order)
	x.want(err == nil, "prune: %v", err)
	x.run(time.Second)
	return result.Leftovers
}

// cutOffDuringUpload leaves an object whose row reaches no follower, and returns its name.
func (x *trio) cutOffDuringUpload() string {
	x.storeFaults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Rename}, Hook: func(faultfs.Call) { x.a.cutOff = true }})
	for !x.a.cutOff {
		x.publish(x.a)
	}
	x.storeFaults.Clear()
	return x.storedNames()[0]
}

// leaveDuplicate has the object of a lost leader reach the store only after its successor's, and returns its
// name. The lost leader stays cut off, with a row for it.
func (x *trio) leaveDuplicate() string {
	left := x.cutOffDuringUpload()
	data := x.object(left)
	x.removeObject(left)
	x.failOver()
	x.fillSegments(x.b)
	tiertest.Put(x.t, x.store, left, data)
	x.b.Host().ReviewTier()
	x.run(time.Second)
	return left
}

func (x *trio) reconnect(m *member) {
	m.cutOff = false
	x.run(2 * time.Second)
}

func (x *trio) wantDuplicateKept(name, reason string) {
	x.t.Helper()
	found := x.prune(x.b, brokerapi.PruneOrder{Logs: []string{x.catalog.Logs[0].ID.String()}, Duplicates: true, Strays: true})
	x.want(slices.Contains(x.storedNames(), name) && len(found) == 1 && strings.Contains(found[0].Kept, reason), "found %+v", found)
}

func TestObjectOfAKilledLeaderIsReportedAndPruned(t *testing.T) {
	x := newUploadingTrio(t)
	left, all := x.leaveDuplicate(), x.storedNames()
	warnings := x.b.Host().TierStats().Warnings
	x.want(len(warnings) == 1 && strings.Contains(warnings[0].Message, left), "the warnings are %v", warnings)
	found := x.prune(x.b, brokerapi.PruneOrder{})
	x.want(len(found) == 1 && found[0].Kind == control.LeftoverDuplicate && found[0].Objects == 1, "found %+v", found)

	id := found[0].LogID
	everything := brokerapi.PruneOrder{Logs: []string{id}, Duplicates: true, Strays: true, Unlisted: map[string]int{id: 0}}
	x.prune(x.a, everything)
	x.prune(x.c, everything)
	x.want(slices.Equal(x.storedNames(), all), "a preview, a deposed leader or a follower has removed objects")
	x.reconnect(x.a)
	x.want(x.prune(x.b, everything) == nil, "objects remain")
	x.wantOnlyRowsStored(x.b)
}

func TestPruneEndsTheWarningOfAnObjectThatIsGone(t *testing.T) {
	x := newUploadingTrio(t)
	x.removeObject(x.leaveDuplicate())
	x.want(len(x.b.Host().TierStats().Warnings) == 1, "the warnings are %v", x.b.Host().TierStats().Warnings)
	x.want(x.prune(x.b, brokerapi.PruneOrder{}) == nil, "objects remain")
	x.wantOnlyRowsStored(x.b)
}

func TestPruneKeepsTheDuplicateOfADamagedObject(t *testing.T) {
	x := newUploadingTrio(t)
	left := x.leaveDuplicate()
	x.reconnect(x.a)
	x.damageObject(x.storedNames()[1])
	x.wantDuplicateKept(left, "damaged")
}

func TestPruneKeepsTheObjectOfAnUncommittedRow(t *testing.T) {
	x := newUploadingTrio(t)
	x.wantDuplicateKept(x.leaveDuplicate(), "a replica is down or behind")
}

func TestPruneKeepsAReplacedObjectUntilEveryReplicaKnows(t *testing.T) {
	x := newKeepingTrio(t)
	x.failOver()
	x.reconnect(x.a)
	x.c.cutOff = true
	replaced := x.storedNames()[1]
	data := x.object(replaced)
	x.removeObject(replaced)
	x.b.Host().ReviewTier()
	x.run(time.Second)
	tiertest.Put(t, x.store, replaced, data)
	x.wantDuplicateKept(replaced, "a replica is down or behind")

	x.reconnect(x.c)
	x.prune(x.b, brokerapi.PruneOrder{Logs: []string{x.catalog.Logs[0].ID.String()}, Duplicates: true})
	x.wantOnlyRowsStored(x.b)
}

func TestPruneKeepsTheOnlyObjectOfASegment(t *testing.T) {
	x := newUploadingTrio(t)
	left := x.cutOffDuringUpload()
	x.storeFaults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Rename}, Err: syscall.EIO})
	x.failOver()
	x.reconnect(x.a)
	x.wantDuplicateKept(left, "no other object")
}
