// SPDX-License-Identifier: Apache-2.0

package shareapi

import (
	"cmp"
	"context"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/sharegroup"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// preparationWait is how long a heartbeat waits for its queue groups. It is below the shortest interval, which
// librdkafka also takes as the timeout of its heartbeats.
const preparationWait = 500 * time.Millisecond

// ShareGroupHeartbeat joins, renews or leaves a share group, and returns the member's assignment.
func (h *Handler) ShareGroupHeartbeat(ctx context.Context, r *kmsg.ShareGroupHeartbeatRequest) kmsg.Response {
	out := kmsg.NewPtrShareGroupHeartbeatResponse()
	result, refusal := h.heartbeat(ctx, r)
	if refusal != nil {
		out.ErrorCode, out.ErrorMessage = refusal.Fields()
		return out
	}
	out.MemberID, out.MemberEpoch = &r.MemberID, result.Epoch
	out.HeartbeatIntervalMillis = int32(result.Interval.Milliseconds())
	if result.Epoch != sharegroup.LeaveEpoch {
		out.Assignment = &kmsg.ShareGroupHeartbeatResponseAssignment{}
	}
	for _, a := range result.Assignment {
		out.Assignment.TopicPartitions = append(out.Assignment.TopicPartitions,
			kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: a.Log, Partitions: a.Partitions})
	}
	return out
}

func (h *Handler) heartbeat(ctx context.Context, r *kmsg.ShareGroupHeartbeatRequest) (none sharegroup.Result, _ *errcode.Error) {
	name, refusal := h.user.GroupName(r.GroupID, token.Consume)
	if refusal != nil {
		return none, refusal
	}
	beat, refusal := h.heartbeatOf(r)
	if refusal != nil {
		return none, refusal
	}
	g, refusal := h.coordinate(ctx, name)
	if refusal != nil {
		return none, refusal
	}
	result, refusal := g.heartbeat(ctx, beat)
	if refusal != nil || beat.Epoch == sharegroup.LeaveEpoch {
		return result, refusal
	}
	ended, refusal := h.awaitPreparation(ctx, g, beat.ID, result)
	if !ended || refusal != nil {
		return result, refusal
	}
	beat.Epoch, beat.Topics = sharegroup.Epoch, nil // or a join would be stored twice
	return g.heartbeat(ctx, beat)
}

func (g coordinated) heartbeat(ctx context.Context, beat sharegroup.Heartbeat) (sharegroup.Result, *errcode.Error) {
	return coordinator.ChangeShare(ctx, g.shard, g.name, func(g *sharegroup.Group) (sharegroup.Result, *errcode.Error) {
		return g.Heartbeat(time.Now(), beat)
	})
}

// heartbeatOf converts and checks a request.
func (h *Handler) heartbeatOf(r *kmsg.ShareGroupHeartbeatRequest) (sharegroup.Heartbeat, *errcode.Error) {
	beat := sharegroup.Heartbeat{
		Epoch: r.MemberEpoch,
		ID:    r.MemberID, ClientID: h.user.ClientID, Host: h.user.Host, Rack: protocol.OrEmpty(r.RackID), SessionTimeout: h.SessionTimeout,
	}
	switch {
	case !group.ValidName(beat.ID), len(beat.Rack) > group.MaxName, !utf8.ValidString(beat.Rack):
		return beat, errcode.New(errcode.InvalidRequest, "a member's id and rack must be at most %d bytes of UTF-8, and the id is required", group.MaxName)
	case beat.Epoch < sharegroup.LeaveEpoch:
		return beat, errcode.New(errcode.InvalidRequest, "the member epoch %d is invalid", beat.Epoch)
	case beat.Epoch == sharegroup.JoinEpoch && len(r.SubscribedTopicNames) == 0:
		return beat, errcode.New(errcode.InvalidRequest, "a member that joins must name its topics")
	case beat.Epoch == sharegroup.LeaveEpoch, r.SubscribedTopicNames == nil: // a member may always leave
		return beat, nil
	}
	beat.Topics = []string{}
	for _, name := range r.SubscribedTopicNames {
		if !control.ValidKafkaName(name) { // no such topic can exist, which the client learns from Metadata
			continue
		}
		if refusal := h.user.Authorize(name, token.Consume); refusal != nil {
			return beat, refusal
		}
		beat.Topics = append(beat.Topics, name)
	}
	slices.Sort(beat.Topics)
	beat.Topics = slices.Compact(beat.Topics)
	return beat, nil
}

// memberName identifies a member.
type memberName struct {
	group groupstore.Name
	id    string
}

// preparation prepares the topics of one member. It outlasts the heartbeat that started it, because on a slow
// link no heartbeat could wait long enough.
type preparation struct {
	member  memberName
	all     bool // it also checks the topics that are recorded as ready
	done    chan struct{}
	refusal *errcode.Error // set before done is closed
}

// awaitPreparation starts a preparation if the member needs one, and reports whether one has ended. It returns
// only the errors that will not pass. The next heartbeat tries again after any.
//
// A member that joins checks all of its topics, and so creates a queue group again that was deleted
// natively. Other heartbeats trust the record, or no such group could be deleted while it has members.
func (h *Handler) awaitPreparation(ctx context.Context, g coordinated, id string, result sharegroup.Result) (ended bool, _ *errcode.Error) {
	member := memberName{g.name, id}
	if result.Subscribed {
		h.unchecked = member
	}
	if h.preparing == nil {
		if h.unchecked != member && !result.Unready {
			return false, nil
		}
		h.startPreparation(ctx, g, member)
	}
	p := h.preparing
	select {
	case <-p.done:
	case <-time.After(preparationWait):
		return false, nil
	case <-ctx.Done():
		return false, nil
	}
	h.preparing = nil
	if p.refusal == nil {
		return true, nil
	}
	if p.all {
		h.unchecked = cmp.Or(h.unchecked, p.member)
	}
	if p.member == member && !isPassing(p.refusal) {
		return true, p.refusal
	}
	h.Report("cannot create or check the queue groups of a Kafka share group; its members will retry",
		"tenant", p.member.group.Tenant, "namespace", p.member.group.Namespace, "group", p.member.group.Group, "error", p.refusal.Message)
	return true, nil
}

// startPreparation takes the context of the connection.
func (h *Handler) startPreparation(ctx context.Context, g coordinated, member memberName) {
	p := &preparation{member: member, all: h.unchecked == member, done: make(chan struct{})}
	if p.all {
		h.unchecked = memberName{}
	}
	h.preparing = p
	h.start(func() {
		defer close(p.done)
		ctx, cancel := context.WithTimeout(ctx, protocol.RequestTimeout)
		defer cancel()
		p.refusal = h.prepareTopics(ctx, g, member.id, p.all)
	})
}

func (h *Handler) prepareTopics(ctx context.Context, g coordinated, memberID string, all bool) *errcode.Error {
	unlock, refusal := h.lock(ctx, g.name)
	if refusal != nil {
		return refusal
	}
	defer unlock()
	type work struct {
		stored *group.Share
		topics []string
	}
	// Meanwhile, another member may have done the work, or this one may have left a group that is now deleted.
	w, refusal := coordinator.ReadShare(ctx, g.shard, g.name, func(g *sharegroup.Group) work { return work{storedForm(g), g.Pending(memberID, all)} })
	if refusal != nil {
		return refusal
	}
	l := h.newLeaders()
	defer l.close()
	return cmp.Or(protocol.ForEachGroup(w.topics, func(name string) *errcode.Error {
		t, refusal := h.user.Topic(name, token.Consume)
		if refusal != nil && refusal.Code == errcode.UnknownTopicOrPartition { // it is unready once it exists
			return nil
		}
		if refusal != nil {
			return refusal
		}
		q := queueGroup{l, t, sharegroup.QueueGroup(g.name.Group)}
		states, refusal := q.states(ctx)
		if refusal != nil {
			return refusal
		}
		return q.prepare(ctx, g, w.stored, states)
	})...)
}
