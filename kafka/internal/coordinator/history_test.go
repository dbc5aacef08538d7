// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/consumergroup"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/wire/batch"
)

// restored is a generation that a restore or a forced promotion starts.
const restored = 1_800_000_000_000_000

func (r *rig) topic(_ groupstore.Name, name string) (t consumergroup.Topic) {
	r.cache.change(func() { t = r.topics[name] })
	return t
}

// setTopic gives the topic "t" a log and a generation. Log 0 deletes it.
func (r *rig) setTopic(log byte, generation uint64) {
	r.cache.change(func() {
		clear(r.topics)
		if log != 0 {
			r.topics["t"] = consumergroup.Topic{Log: batch.LogID{log}, Era: group.Era(generation), Partitions: 2}
		}
	})
}

// consume joins, or joins again, as the only member and assigns the topics.
func (r *rig) consume(id string, topics ...string) group.Identity {
	r.t.Helper()
	request := joinRequest("m")
	request.ID = id
	j := r.Join(r.t.Context(), readers, request)
	r.code("join", j.Code, errcode.None)
	var a kmsg.ConsumerMemberAssignment
	for _, topic := range topics {
		a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: topic, Partitions: []int32{0}})
	}
	who := group.Identity{ID: j.MemberID, Generation: j.Generation}
	synced := r.Sync(r.t.Context(), readers, group.SyncRequest{Identity: who, Assignments: map[string][]byte{who.ID: a.AppendTo(nil)}})
	r.code("sync", synced.Code, errcode.None)
	return who
}

func (r *rig) heartbeat(who group.Identity) int16 { return r.Heartbeat(r.t.Context(), readers, who) }

func TestMembersEndWithTheHistoryOfTheirTopic(t *testing.T) {
	for name, c := range map[string]struct {
		before, after uint64
		log           byte
		want          int16
	}{
		"created again":            {1, 1, 2, errcode.UnknownMemberID},
		"rolled back":              {1, restored, 1, errcode.UnknownMemberID},
		"rolled back again":        {restored, restored + 5e6, 1, errcode.UnknownMemberID},
		"deleted":                  {1, 1, 0, errcode.None},
		"elected":                  {restored, restored + 3, 1, errcode.None},
		"restarted after a month":  {1, 3e9, 1, errcode.None},
		"seen in an older catalog": {restored, 1, 1, errcode.None},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.setTopic(1, c.before)
				who := r.consume("", "t")
				r.Close()
				r.setTopic(c.log, c.after) // only the stored history can reveal it
				r.failOver()
				r.code("commit", r.commit(who, 20), c.want)
				r.code("heartbeat", r.heartbeat(who), c.want)
			})
		})
	}
}

func TestHistoryOutlastsRebalancesAndIsNotedOnceTheTopicIsKnown(t *testing.T) {
	withRig(t, func(r *rig) {
		who := r.consume("", "t")
		r.setTopic(1, 1)
		r.code("heartbeat", r.heartbeat(who), errcode.None)
		r.setTopic(0, 0)
		who = r.consume(who.ID, "t")
		r.setTopic(2, 1)
		r.code("commit", r.commit(who, 20), errcode.UnknownMemberID)
		r.expectOffset(0)
		r.code("commit after joining again", r.commit(r.consume("", "t"), 1), errcode.None)
	})
}

func TestRevokedTopicRefusesOnlyTheCommitOfItsOldPosition(t *testing.T) {
	withRig(t, func(r *rig) {
		revoke := func(id string) group.Identity {
			r.setTopic(1, 1)
			who := r.consume(id, "t")
			r.setTopic(0, 0)
			who = r.consume(who.ID)
			r.setTopic(2, 1)
			r.code("heartbeat", r.heartbeat(who), errcode.None)
			return who
		}
		r.code("commit", r.commit(revoke(""), 20), errcode.UnknownMemberID)
		r.code("commit once it is assigned again", r.commit(r.consume(revoke("").ID, "t"), 1), errcode.None)
	})
}

func TestMembersEndWithARollbackOfTheGroupsShard(t *testing.T) {
	withRig(t, func(r *rig) {
		who := r.member()
		r.code("commit", r.commit(who, 5), errcode.None)
		r.Close()
		r.cache.change(func() { r.cache.generation = restored })
		r.failOver()
		r.failOver()
		r.code("heartbeat", r.heartbeat(who), errcode.UnknownMemberID)
		r.expectOffset(5)
		who = r.member()
		r.failOver()
		r.code("heartbeat after an ordinary failover", r.heartbeat(who), errcode.None)
	})
}

func TestRewindSparesAnOffsetThatWasCommittedMeanwhile(t *testing.T) {
	withRig(t, func(r *rig) {
		r.code("commit", r.commit(outside, 130), errcode.None)
		rewind := map[groupstore.Partition]Rewind{first: {From: groupstore.Offset{Offset: 130}, To: 100}}
		r.Rewind(r.t.Context(), readers, rewind)
		r.expectOffset(100)
		r.code("commit", r.commit(outside, 140), errcode.None)
		r.Rewind(r.t.Context(), readers, rewind)
		r.expectOffset(140)
	})
}

func TestGroupOfAnEarlierReleaseAdoptsTheCurrentHistory(t *testing.T) {
	withRig(t, func(r *rig) {
		r.setTopic(1, 1)
		who := r.consume("", "t")
		r.Close()
		stored, err := r.store.Read(r.t.Context(), readers)
		head, headErr := r.store.Head(r.t.Context(), readers)
		if err != nil || headErr != nil || len(stored.Membership.Histories) != 1 {
			r.t.Fatalf("stored %+v: %v, %v", stored, err, headErr)
		}
		stored.Membership.Histories = nil // an earlier coordinator drops the field
		if _, err := r.store.Write(r.t.Context(), readers, head.Fence, groupstore.Change{Summary: head.Summary, Membership: &stored.Membership}); err != nil {
			r.t.Fatal(err)
		}
		r.failOver()
		r.code("heartbeat after the upgrade", r.heartbeat(who), errcode.None)
		r.setTopic(2, 1)
		r.code("heartbeat", r.heartbeat(who), errcode.UnknownMemberID)
	})
}
