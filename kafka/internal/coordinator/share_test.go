// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"fmt"
	"testing"
	"time"

	"margay.dev/kafka/internal/consumergroup"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/sharegroup"
	"margay.dev/wire/batch"
)

// shareBeat sends a heartbeat of the member "m". Without topics, it leaves them unchanged.
func (r *rig) shareBeat(epoch int32, topics ...string) (sharegroup.Result, int16) {
	beat := sharegroup.Heartbeat{Epoch: epoch, ID: "m", SessionTimeout: session, Topics: topics}
	result, refusal := ChangeShare(r.t.Context(), r.Shard, readers, func(g *sharegroup.Group) (sharegroup.Result, *errcode.Error) {
		return g.Heartbeat(time.Now(), beat)
	})
	code, _ := refusal.Fields()
	return result, code
}

func (r *rig) changeShare(n groupstore.Name, change func(*sharegroup.Group) *errcode.Error) int16 {
	_, refusal := ChangeShare(r.t.Context(), r.Shard, n, func(g *sharegroup.Group) (bool, *errcode.Error) { return true, change(g) })
	code, _ := refusal.Fields()
	return code
}

func startAtEarliest(g *sharegroup.Group) *errcode.Error {
	return g.Configure(sharegroup.Edit{Set: map[string]string{"share.auto.offset.reset": "earliest"}})
}

// recordTopic notes that the first partitions of the topic "t" have the queue group.
func (r *rig) recordTopic(partitions int) {
	r.t.Helper()
	r.code("record", r.changeShare(readers, func(g *sharegroup.Group) *errcode.Error {
		return g.Record(group.ShareTopic{Name: "t", Log: batch.LogID{1}, Partitions: partitions})
	}), errcode.None)
}

// expectShare takes the numbers of configs, topics and members.
func (r *rig) expectShare(want string) {
	r.t.Helper()
	got, refusal := ReadShare(r.t.Context(), r.Shard, readers, func(g *sharegroup.Group) string {
		s := g.Current().Share
		return fmt.Sprint(len(s.Configs), len(s.Topics), len(s.Members))
	})
	if refusal != nil || got != want {
		r.t.Fatalf("configs, topics and members: got %s (%v), want %s", got, refusal, want)
	}
}

func TestShareMemberGetsOnlyPartitionsThatHaveTheQueueGroup(t *testing.T) {
	withRig(t, func(r *rig) {
		expect := func(when string, partitions int, unready bool) {
			t.Helper()
			result, code := r.shareBeat(sharegroup.Epoch, "t")
			got := 0
			for _, a := range result.Assignment {
				got += len(a.Partitions)
			}
			if code != errcode.None || got != partitions || result.Unready != unready {
				t.Errorf("%s: got %+v with code %d", when, result, code)
			}
		}
		expect("without the topic", 0, false)
		r.setTopic(1, 1)
		expect("without the queue group", 0, true)
		r.recordTopic(1)
		expect("with an added partition", 1, true)
		r.recordTopic(2)
		expect("ready", 2, false)
		r.setTopic(1, restored)
		expect("rolled back", 2, true)
		r.setTopic(2, 1)
		expect("created again", 0, true)
	})
}

func TestShareGroupOutlastsFailoverRollbackAndIdleTime(t *testing.T) {
	withRig(t, func(r *rig) {
		r.code("configure", r.changeShare(readers, startAtEarliest), errcode.None)
		r.recordTopic(2)
		r.shareBeat(sharegroup.JoinEpoch, "t")
		r.failOver()
		r.expectShare("1 1 1")
		r.cache.change(func() { r.cache.generation = restored })
		r.failOver()
		_, code := r.shareBeat(sharegroup.Epoch)
		r.code("heartbeat after a restore", code, errcode.None)
		r.expectShare("1 1 1")

		time.Sleep(session + time.Second)
		_, code = r.shareBeat(sharegroup.Epoch)
		r.code("heartbeat after the session", code, errcode.NotCoordinator)
		time.Sleep(3*ageStep + ageStep/2) // a consumer group without offsets would be gone
		r.expectShare("1 1 0")

		r.code("delete", r.changeShare(readers, func(g *sharegroup.Group) *errcode.Error {
			g.Forget("t")
			g.Delete()
			return nil
		}), errcode.None)
		if r.keys() != 0 {
			t.Errorf("%d keys remain", r.keys())
		}
		r.code("commit under the free name", r.commit(outside, 1), errcode.None)
	})
}

func TestShareGroupAndConsumerGroupCannotHaveOneName(t *testing.T) {
	withRig(t, func(r *rig) {
		r.code("commit", r.commit(outside, 1), errcode.None)
		_, code := r.shareBeat(sharegroup.JoinEpoch, "t")
		r.code("share member", code, errcode.InconsistentGroupProtocol)
		r.code("configs", r.changeShare(readers, startAtEarliest), errcode.InconsistentGroupProtocol)
		r.expectOffset(1)
	})
	withRig(t, func(r *rig) {
		r.code("configs", r.changeShare(readers, startAtEarliest), errcode.None)
		r.code("classic member", r.Join(r.t.Context(), readers, joinRequest("m")).Code, errcode.InconsistentGroupProtocol)
		code, _ := r.ConsumerHeartbeat(r.t.Context(), readers, consumergroup.Heartbeat{ID: "m", Names: []string{"t"}, SessionTimeout: session}).Err.Fields()
		r.code("member of the consumer protocol", code, errcode.InconsistentGroupProtocol)
		r.code("commit", r.commit(outside, 1), errcode.GroupIDNotFound)
		r.code("delete", r.Delete(r.t.Context(), readers, func(string) bool { return true }), errcode.InconsistentGroupProtocol)
		r.failOver()
		r.expectShare("1 0 0")
	})
}

func TestShareGroupsCountTowardsTheTenantsLimit(t *testing.T) {
	withRig(t, func(r *rig) {
		other := readers
		for i := range TenantGroups {
			other.Group = fmt.Sprint(i)
			r.code("configure", r.changeShare(other, startAtEarliest), errcode.None)
		}
		_, code := r.shareBeat(sharegroup.JoinEpoch, "t")
		r.code("join", code, errcode.GroupMaxSizeReached)
		r.code("configure", r.changeShare(readers, startAtEarliest), errcode.GroupMaxSizeReached)
		r.code("delete", r.changeShare(other, func(g *sharegroup.Group) *errcode.Error {
			g.Delete()
			return nil
		}), errcode.None)
		_, code = r.shareBeat(sharegroup.JoinEpoch, "t")
		r.code("join below the limit", code, errcode.None)
	})
}
