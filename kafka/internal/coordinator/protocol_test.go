// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/kafka/internal/consumergroup"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
)

// beat sends a heartbeat of the consumer protocol for topic t, and returns the member's new identity.
func (r *rig) beat(who group.Identity) (group.Identity, int16) {
	result := r.ConsumerHeartbeat(r.t.Context(), readers, consumergroup.Heartbeat{
		ID: who.ID, Epoch: who.Generation, SessionTimeout: session, Names: []string{"t"},
	})
	code, _ := result.Err.Fields()
	return group.Identity{ID: who.ID, Generation: result.Epoch}, code
}

func (r *rig) consumer() group.Identity {
	r.t.Helper()
	who, code := r.beat(group.Identity{ID: "c"})
	r.code("join with the consumer protocol", code, errcode.None)
	return who
}

func TestOnlyAnEmptyGroupChangesItsProtocol(t *testing.T) {
	withRig(t, func(r *rig) {
		r.setTopic(1, 1)
		classic := r.member()
		r.code("commit", r.commit(classic, 5), errcode.None)
		_, code := r.beat(group.Identity{ID: "c"})
		r.code("join among classic members", code, errcode.InconsistentGroupProtocol)
		r.code("classic heartbeat", r.Heartbeat(r.t.Context(), readers, classic), errcode.None)
		time.Sleep(session + time.Second)

		consumer := r.consumer()
		r.expectOffset(5)
		r.failOver()
		r.code("classic join", r.Join(r.t.Context(), readers, joinRequest("m")).Code, errcode.InconsistentGroupProtocol)
		r.code("commit of the classic member", r.commit(classic, 9), errcode.UnknownMemberID)
		r.code("commit", r.commit(consumer, 6), errcode.None)
		r.code("deletion", r.Delete(r.t.Context(), readers, func(string) bool { return true }), errcode.NonEmptyGroup)
		if subscribed, _ := r.DeleteOffsets(r.t.Context(), readers, map[TopicPartition]bool{{"t", 0}: true}); !subscribed["t"] {
			t.Error("the topic does not count as subscribed")
		}
		time.Sleep(session + time.Second)

		if again := r.member(); again.Generation <= consumer.Generation {
			t.Errorf("generation %d follows epoch %d", again.Generation, consumer.Generation)
		}
		r.expectOffset(6)
	})
}

func TestLeaveIsStoredIfTheProtocolChangesInTheSameWrite(t *testing.T) {
	withRig(t, func(r *rig) {
		consumer, hold := r.consumer(), make(chan struct{})
		r.cache.change(func() { r.cache.hold = hold })
		var requests sync.WaitGroup
		for _, request := range []func(){
			func() { r.commit(consumer, 1) }, // the others queue behind its write
			func() { r.beat(group.Identity{ID: consumer.ID, Generation: consumergroup.LeaveEpoch}) },
			func() {
				join := joinRequest("m")
				join.Confirm = true
				r.Join(r.t.Context(), readers, join)
			},
		} {
			requests.Go(request)
			synctest.Wait()
		}
		close(hold)
		requests.Wait()
		r.failOver()
		_, code := r.beat(consumer)
		r.code("heartbeat after the leave", code, errcode.UnknownMemberID)
	})
}

func TestConsumersEndWithTheirTopicOrARollback(t *testing.T) {
	withRig(t, func(r *rig) {
		r.setTopic(1, 1)
		consumer := r.consumer()
		r.setTopic(2, 1)
		r.code("commit in the new topic", r.commit(consumer, 5), errcode.UnknownMemberID)

		consumer = r.consumer()
		r.code("commit after a new join", r.commit(consumer, 1), errcode.None)
		r.cache.change(func() { r.cache.generation = restored })
		r.failOver()
		r.code("commit after a rollback", r.commit(consumer, 5), errcode.UnknownMemberID)
		r.expectOffset(1)
	})
}

func TestGroupOfConsumersExpires(t *testing.T) {
	withRig(t, func(r *rig) {
		r.code("commit", r.commit(r.consumer(), 5), errcode.None)
		time.Sleep(Retention - time.Hour)
		r.expectOffset(5)
		time.Sleep(4 * time.Hour)
		if n := r.keys(); n != 0 {
			t.Errorf("%d keys remain", n)
		}
	})
}
