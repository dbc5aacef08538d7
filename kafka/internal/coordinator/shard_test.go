// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/kafka/internal/consumergroup"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

const session = 10 * time.Second

var (
	readers = groupstore.Name{Tenant: "acme", Namespace: "prod", Group: "readers/1"}
	outside = group.Identity{Generation: -1}
	first   groupstore.Partition
)

// rig runs coordinators of the shard of readers in virtual time.
type rig struct {
	*Shard
	t     *testing.T
	cache *cache
	// topics holds the existing topics. The cache's lock guards it.
	topics map[string]consumergroup.Topic
}

func withRig(t *testing.T, f func(*rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, cache: &cache{keys: map[string]wire.Entry{}, generation: 1}, topics: map[string]consumergroup.Topic{}}
		r.Shard = r.start()
		f(r)
	})
}

func (r *rig) start() *Shard {
	store := groupstore.Store{Call: r.cache.call}
	s := Start(r.t.Context(), store, readers.Shard(), r.topic,
		func(groupstore.Name, string) []string { return nil }, func(string, ...any) {})
	r.t.Cleanup(s.Close)
	synctest.Wait()
	return s
}

func (r *rig) failOver() {
	r.Close()
	r.cache.change(func() { r.cache.generation++ })
	r.Shard = r.start()
}

func (r *rig) code(what string, got, want int16) {
	r.t.Helper()
	if got != want {
		r.t.Fatalf("%s: got code %d, want %d", what, got, want)
	}
}

func joinRequest(id string) group.JoinRequest {
	m := group.Member{SessionTimeout: session, Protocols: []group.Protocol{{Name: "range"}}}
	return group.JoinRequest{Member: m, ProtocolType: group.ConsumerProtocol, NewID: id}
}

func (r *rig) join() group.Identity {
	r.t.Helper()
	j := r.Join(r.t.Context(), readers, joinRequest("m"))
	r.code("join", j.Code, errcode.None)
	return group.Identity{ID: j.MemberID, Generation: j.Generation}
}

func (r *rig) member() group.Identity {
	r.t.Helper()
	who := r.join()
	r.code("sync", r.Sync(r.t.Context(), readers, group.SyncRequest{Identity: who}).Code, errcode.None)
	return who
}

func (r *rig) commit(who group.Identity, offset int64) int16 {
	return r.Commit(r.t.Context(), readers, who, Offsets{first: {Topic: "t", Offset: offset}})
}

// expectOffset takes 0 for none.
func (r *rig) expectOffset(want int64) {
	r.t.Helper()
	offsets, _, failure := r.Offsets(r.t.Context(), readers)
	if failure != errcode.None || offsets[first].Offset != want {
		r.t.Fatalf("offsets: got %v with code %d, want %d", offsets, failure, want)
	}
}

func (r *rig) keys() (n int) {
	r.cache.change(func() { n = len(r.cache.keys) })
	return n
}

func TestFailoverKeepsMembersAndOffsets(t *testing.T) {
	withRig(t, func(r *rig) {
		who := r.member()
		r.code("commit", r.commit(who, 5), errcode.None)
		time.Sleep(session - time.Second)
		r.failOver()
		time.Sleep(session - time.Second)
		r.code("heartbeat", r.Heartbeat(r.t.Context(), readers, who), errcode.None)
		r.expectOffset(5)

		r.failOver()
		time.Sleep(session + time.Second)
		if g, err := r.store.Read(r.t.Context(), readers); err != nil || g.Summary.State != group.Empty || g.Membership.Members != nil {
			t.Errorf("the session of a member that never returned did not end: %+v, %v", g, err)
		}
	})
}

func TestLoadingFencesAWriteWithUnknownOutcome(t *testing.T) {
	withRig(t, func(r *rig) {
		r.code("commit", r.commit(outside, 1), errcode.None)
		late := make(chan *wire.Publish, 1)
		r.cache.change(func() { r.cache.late = late })
		r.code("commit that times out", r.commit(outside, 2), errcode.NotCoordinator)
		r.expectOffset(1)
		if err := r.cache.call(r.t.Context(), readers.Shard(), <-late, &wire.Published{}); !errors.Is(err, code.Conflict) {
			t.Errorf("the delayed write: %v", err)
		}
		r.expectOffset(1)
	})
}

func TestStaleCoordinatorCannotCommitForAFormerMember(t *testing.T) {
	withRig(t, func(r *rig) {
		who := r.member()
		successor := &rig{Shard: r.start(), t: r.t}
		_, failure := successor.Leave(r.t.Context(), readers, []group.Identity{who})
		r.code("leave", failure, errcode.None)
		r.code("commit", successor.commit(outside, 9), errcode.None)
		r.code("commit at the stale coordinator", r.commit(who, 3), errcode.UnknownMemberID)
		successor.expectOffset(9)
	})
}

func TestResponsesWaitForTheWriteAndCommitsShareOne(t *testing.T) {
	withRig(t, func(r *rig) {
		who, hold := r.join(), make(chan struct{})
		var before int
		r.cache.change(func() { r.cache.hold, before = hold, r.cache.batches })
		codes := make(chan int16, 100)
		go func() { codes <- r.Sync(r.t.Context(), readers, group.SyncRequest{Identity: who}).Code }()
		for i := range int64(50) {
			synctest.Wait()
			go func() { codes <- r.commit(who, i+1) }()
		}
		if synctest.Wait(); len(codes) > 0 {
			t.Error("a response did not wait for its write")
		}
		close(hold)
		for range 51 {
			r.code("request", <-codes, errcode.None)
		}
		if n := r.cache.batches - before; n != 2 {
			t.Errorf("%d batches, want one for the sync and one for all commits", n)
		}
		r.failOver()
		r.expectOffset(50)
	})
}

func TestCoordinatorWithoutLeaseDoesNotRespondFromMemory(t *testing.T) {
	withRig(t, func(r *rig) {
		who := r.member()
		r.cache.change(func() { r.cache.deposed = true })
		r.code("heartbeat", r.Heartbeat(r.t.Context(), readers, who), errcode.NotCoordinator)
		_, _, failure := r.Offsets(r.t.Context(), readers)
		r.code("offsets", failure, errcode.NotCoordinator)
		r.cache.change(func() { r.cache.deposed = false })
		r.code("heartbeat with a new lease", r.Heartbeat(r.t.Context(), readers, who), errcode.None)
	})
}

func TestNewGenerationDiscardsMemory(t *testing.T) {
	withRig(t, func(r *rig) {
		who := r.join() // not stored yet
		r.cache.change(func() { r.cache.generation++ })
		r.code("heartbeat", r.Heartbeat(r.t.Context(), readers, who), errcode.UnknownMemberID)
	})
}

func anyTopic(string) error { return nil }

func TestOperatorDeletionChecksOffsetsCommittedMeanwhile(t *testing.T) {
	withRig(t, func(r *rig) {
		r.code("commit", r.commit(outside, 5), errcode.None)
		commitSecret := sync.OnceFunc(func() {
			r.code("commit", r.Commit(r.t.Context(), readers, outside, Offsets{{Shard: 1}: {Topic: "secret", Offset: 9}}), errcode.None)
		})
		err := r.store.Delete(r.t.Context(), readers, func(topic string) error {
			if commitSecret(); topic == "secret" {
				return code.New(code.PermissionDenied, "no grant")
			}
			return nil
		})
		if !errors.Is(err, code.PermissionDenied) {
			t.Errorf("delete: got %v, want %v", err, code.PermissionDenied)
		}
		r.expectOffset(5)
	})
}

func TestOperatorChangesOnlyEmptyGroupsAndCoordinatorNotices(t *testing.T) {
	withRig(t, func(r *rig) {
		reset := func(offset int64) error {
			return r.store.SetOffsets(r.t.Context(), readers, Offsets{first: {Topic: "t", Offset: offset}})
		}
		if err := reset(7); err != nil {
			t.Fatal(err)
		}
		who := r.member()
		r.expectOffset(7)
		if a, b := reset(1), r.store.Delete(r.t.Context(), readers, anyTopic); !errors.Is(a, code.Conflict) || !errors.Is(b, code.Conflict) {
			t.Errorf("with a member: %v, %v", a, b)
		}
		r.Leave(r.t.Context(), readers, []group.Identity{who})
		if err := reset(2); err != nil {
			t.Fatal(err)
		}
		r.expectOffset(2)
		if err := r.store.Delete(r.t.Context(), readers, anyTopic); err != nil || r.keys() != 0 {
			t.Fatalf("delete: %v, and %d keys remain", err, r.keys())
		}
		r.expectOffset(0)
	})
}

func TestClosingFailsWaitingRequests(t *testing.T) {
	withRig(t, func(r *rig) {
		r.member()
		var running sync.WaitGroup
		var result group.JoinResult
		running.Go(func() { result = r.Join(r.t.Context(), readers, joinRequest("second")) })
		synctest.Wait()
		r.Close()
		running.Wait()
		r.code("join", result.Code, errcode.NotCoordinator)
		r.code("commit", r.commit(outside, 1), errcode.NotCoordinator)
	})
}

func TestOnlyTimeThatCoordinatorsObserveExpiresOffsets(t *testing.T) {
	withRig(t, func(r *rig) {
		// Groups age at whole steps after a coordinator starts. Act between the steps, because timers
		// that are due at the same instant fire in any order.
		time.Sleep(ageStep / 2)
		r.code("commit", r.commit(outside, 1), errcode.None)
		time.Sleep(Retention / 2)
		r.code("commit", r.commit(outside, 2), errcode.None)
		time.Sleep(Retention / 2)
		r.Close()
		time.Sleep(10 * Retention) // an outage, an old backup, or a clock that is wrong
		r.failOver()
		time.Sleep(Retention/2 + ageStep/2)
		r.expectOffset(2)
		time.Sleep(ageStep)
		if r.expectOffset(0); r.keys() != 0 {
			t.Errorf("%d keys remain", r.keys())
		}
	})
}

func TestGroupWithAMemberNeverExpires(t *testing.T) {
	withRig(t, func(r *rig) {
		request := joinRequest("m")
		request.SessionTimeout = group.MaxSession
		j := r.Join(r.t.Context(), readers, request)
		who := group.Identity{ID: j.MemberID, Generation: j.Generation}
		r.Sync(r.t.Context(), readers, group.SyncRequest{Identity: who})
		r.code("commit", r.commit(who, 1), errcode.None)
		for range 2 * Retention / (group.MaxSession / 2) {
			time.Sleep(group.MaxSession / 2)
			r.code("heartbeat", r.Heartbeat(r.t.Context(), readers, who), errcode.None)
		}
		r.expectOffset(1)
	})
}

func TestUnusedGroupsTakeNoMemoryOrKeys(t *testing.T) {
	withRig(t, func(r *rig) {
		inMemory := func() int {
			synctest.Wait()
			return len(r.groups.All())
		}
		r.code("heartbeat", r.Heartbeat(r.t.Context(), readers, outside), errcode.UnknownMemberID)
		if r.expectOffset(0); inMemory()+r.keys() != 0 {
			t.Error("a read created a group")
		}
		r.member()
		if time.Sleep(session + 2*linger); inMemory() != 0 {
			t.Error("an empty group stays in memory")
		}
		if time.Sleep(3 * ageStep); r.keys() != 0 {
			t.Error("an empty group without offsets stays stored")
		}
	})
}

// namesInShard returns n groups of a tenant that share the shard of readers.
func namesInShard(tenant string, n int) (names []groupstore.Name) {
	for i := 0; len(names) < n; i++ {
		if name := (groupstore.Name{Tenant: tenant, Namespace: "prod", Group: fmt.Sprint(i)}); name.Shard() == readers.Shard() {
			names = append(names, name)
		}
	}
	return names
}

func TestTenantsGroupsAreBoundedAcrossFailover(t *testing.T) {
	withRig(t, func(r *rig) {
		names, one := namesInShard(readers.Tenant, TenantGroups), Offsets{first: {Offset: 1}}
		for _, n := range names {
			r.code("commit", r.Commit(r.t.Context(), n, outside, one), errcode.None)
		}
		for range 2 {
			r.code("commit", r.commit(outside, 1), errcode.InvalidCommitOffsetSize)
			r.code("join", r.Join(r.t.Context(), readers, joinRequest("m")).Code, errcode.GroupMaxSizeReached)
			r.code("existing group", r.Commit(r.t.Context(), names[0], outside, one), errcode.None)
			r.code("other tenant", r.Commit(r.t.Context(), namesInShard("other", 1)[0], outside, one), errcode.None)
			r.failOver()
		}
		r.code("delete", r.Delete(r.t.Context(), names[0], func(string) bool { return true }), errcode.None)
		r.member()
	})
}

func TestTenantsBytesAreBoundedAndLargeGroupsSpanBatches(t *testing.T) {
	withRig(t, func(r *rig) {
		large, all := groupstore.Offset{Metadata: strings.Repeat("x", MaxOffsetMetadata)}, Offsets{}
		for i := range uint32(TenantBytes / large.Size()) {
			all[groupstore.Partition{Shard: i}] = large
		}
		r.code("commit", r.Commit(r.t.Context(), readers, outside, all), errcode.None)
		r.failOver()
		r.code("one more", r.Commit(r.t.Context(), readers, outside, Offsets{{Shard: 1 << 20}: large}), errcode.InvalidCommitOffsetSize)
		r.code("the same partition", r.Commit(r.t.Context(), readers, outside, Offsets{first: large}), errcode.None)
		r.code("delete", r.Delete(r.t.Context(), readers, func(string) bool { return true }), errcode.None)
		if r.keys() != 0 {
			t.Errorf("%d keys remain", r.keys())
		}
	})
}

func TestTenantsMembersAreBounded(t *testing.T) {
	withRig(t, func(r *rig) {
		offer := func(n groupstore.Name, id int) int16 {
			request := joinRequest(fmt.Sprint(id))
			request.Confirm = true
			return r.Join(r.t.Context(), n, request).Code
		}
		for _, n := range namesInShard(readers.Tenant, TenantMembers/MaxMembers) {
			for id := range MaxMembers {
				r.code("join", offer(n, id), errcode.MemberIDRequired)
			}
			r.code("full group", offer(n, -1), errcode.GroupMaxSizeReached)
		}
		r.code("full tenant", offer(readers, 0), errcode.GroupMaxSizeReached)
		time.Sleep(session + time.Second)
		r.member()
	})
}

func TestEachOffsetExpiresAfterTheRetentionOfItsCommit(t *testing.T) {
	withRig(t, func(r *rig) {
		short, long := groupstore.Partition{Shard: 1}, groupstore.Partition{Shard: 2}
		all := Offsets{first: {Topic: "t"}, short: {Topic: "t", Retention: 3 * time.Hour}, long: {Topic: "t", Retention: 2 * Retention}}
		r.code("commit", r.Commit(r.t.Context(), readers, outside, all), errcode.None)
		r.failOver()
		start := time.Now()
		for _, step := range []struct {
			at   time.Duration
			want int
		}{{3 * time.Hour, 3}, {6 * time.Hour, 2}, {Retention + 6*time.Hour, 1}, {2 * Retention, 1}, {2*Retention + 12*time.Hour, 0}} {
			time.Sleep(time.Until(start.Add(step.at + time.Second)))
			if left, _, _ := r.Offsets(r.t.Context(), readers); len(left) != step.want {
				r.t.Fatalf("after %v: %v", step.at, left)
			}
		}
	})
}
