// SPDX-License-Identifier: Apache-2.0

package groupapi

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/consumergroup"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/user"
	"margay.dev/router"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// This file holds the requests of the consumer protocol, which clients select with
// group.protocol=consumer.

// consumerMemberType marks a described member as one of the consumer protocol.
const consumerMemberType = 1

// ConsumerGroupHeartbeat joins, renews or leaves a group, and returns a changed assignment.
func (h *Handler) ConsumerGroupHeartbeat(ctx context.Context, r *kmsg.ConsumerGroupHeartbeatRequest) kmsg.Response {
	if r.Version == 0 && r.MemberEpoch == consumergroup.JoinEpoch && r.MemberID == "" {
		r.MemberID = rand.Text() // later versions make the client choose
	}
	result := h.consumerHeartbeat(ctx, r)
	out := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	if result.Err != nil {
		out.ErrorCode, out.ErrorMessage = result.Err.Fields()
		return out
	}
	out.MemberID, out.MemberEpoch = &r.MemberID, result.Epoch
	out.HeartbeatIntervalMillis = int32(result.Interval.Milliseconds())
	if result.Assignment != nil {
		out.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{}
	}
	for _, t := range result.Assignment {
		out.Assignment.Topics = append(out.Assignment.Topics, kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: t.Log, Partitions: t.Partitions})
	}
	return out
}

func (h *Handler) consumerHeartbeat(ctx context.Context, r *kmsg.ConsumerGroupHeartbeatRequest) consumergroup.Result {
	name, refusal := h.User.GroupName(r.Group, token.Subscribe)
	if refusal != nil {
		return consumergroup.Result{Err: refusal}
	}
	beat, refusal := h.heartbeatOf(r)
	if refusal != nil {
		return consumergroup.Result{Err: refusal}
	}
	shard, code := h.Groups.Coordinator(ctx, name.Shard())
	if code != errcode.None {
		return consumergroup.Result{Err: errcode.New(code, "this broker does not coordinate the group")}
	}
	result := shard.ConsumerHeartbeat(ctx, name, beat)
	if result.Err != nil && result.Err.Code == errcode.InconsistentGroupProtocol && fallsBackToClassic(beat.ID) {
		result.Err.Code = errcode.UnsupportedVersion
	}
	return result
}

// fallsBackToClassic recognizes franz-go, which alone pads the base64 of its member ids. After
// UNSUPPORTED_VERSION it uses the classic protocol. An application whose group is classic could otherwise
// not restart its members one by one.
func fallsBackToClassic(memberID string) bool { return strings.HasSuffix(memberID, "==") }

// heartbeatOf converts and checks a request. A field that is null stays nil.
func (h *Handler) heartbeatOf(r *kmsg.ConsumerGroupHeartbeatRequest) (consumergroup.Heartbeat, *errcode.Error) {
	beat := consumergroup.Heartbeat{
		ID: r.MemberID, InstanceID: protocol.OrEmpty(r.InstanceID), Rack: protocol.OrEmpty(r.RackID), Epoch: r.MemberEpoch,
		ClientID: h.User.ClientID, Host: h.User.Host,
		SessionTimeout:   h.SessionTimeout,
		RebalanceTimeout: time.Duration(r.RebalanceTimeoutMillis) * time.Millisecond,
		Assignor:         protocol.OrEmpty(r.ServerAssignor), Regex: r.SubscribedTopicRegex,
		Readable: readableTopics{h.User, h.Catalog.Routes()},
	}
	if r.Topics != nil {
		beat.Owned = make([]consumergroup.TopicPartitions, len(r.Topics))
	}
	for i, t := range r.Topics {
		beat.Owned[i] = consumergroup.TopicPartitions{Log: t.TopicID, Partitions: t.Partitions}
	}
	if r.SubscribedTopicNames != nil && r.MemberEpoch >= consumergroup.JoinEpoch { // a member may always leave
		beat.Names = []string{}
		for _, name := range r.SubscribedTopicNames {
			switch {
			case !control.ValidKafkaName(name):
				// No such topic can exist. The client learns that from Metadata, and reads its other topics.
			case !h.User.MayFetch(name):
				// The member would hold partitions that it cannot read, and keep them from the others.
				return beat, errcode.New(errcode.TopicAuthorizationFailed, "the API key does not grant subscribe on topic %s", name)
			default:
				beat.Names = append(beat.Names, name)
			}
		}
		slices.Sort(beat.Names)
		beat.Names = slices.Compact(beat.Names)
	}
	return beat, beat.Validate()
}

// readableTopics implements [consumergroup.Readable]. It is safe to use after its request has ended.
type readableTopics struct {
	user   *user.User
	routes *router.Table
}

func (r readableTopics) View() consumergroup.View {
	grants := sha256.Sum256(fmt.Appendf(nil, "%q", r.user.Claims().Grants))
	return consumergroup.View{Catalog: r.routes.Load().Version(), Grants: string(grants[:])}
}

func (r readableTopics) Topics() (names []string) {
	prefix := control.FullName(r.user.Tenant, r.user.Namespace, "")
	for l := range r.routes.Load().All() {
		if !strings.HasPrefix(l.Name, prefix) {
			continue
		}
		if t, ok := catalog.TopicOf(l); ok && r.user.MayFetch(t.TopicName) {
			names = append(names, t.TopicName)
		}
	}
	return names
}

// ConsumerGroupDescribe describes groups of the consumer protocol.
func (h *Handler) ConsumerGroupDescribe(ctx context.Context, r *kmsg.ConsumerGroupDescribeRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, protocol.RequestTimeout)
	defer cancel()
	out := kmsg.NewPtrConsumerGroupDescribeResponse()
	out.Groups = protocol.ForEachGroup(protocol.Distinct(r.Groups), func(id string) kmsg.ConsumerGroupDescribeResponseGroup {
		g := h.describeConsumers(ctx, id)
		if r.IncludeAuthorizedOperations && g.ErrorCode == errcode.None {
			g.AuthorizedOperations = h.User.GroupOperations()
		}
		return g
	})
	return out
}

func (h *Handler) describeConsumers(ctx context.Context, id string) kmsg.ConsumerGroupDescribeResponseGroup {
	var d consumergroup.Description
	shard, name, code := h.Coordinator(ctx, id, token.Subscribe, token.Manage)
	if code == errcode.None {
		d, code = shard.DescribeConsumers(ctx, name)
	}
	g := kmsg.NewConsumerGroupDescribeResponseGroup()
	g.Group, g.ErrorCode = id, code
	if code == errcode.GroupIDNotFound {
		g.ErrorMessage = new("the group does not exist, or uses the classic protocol")
	}
	// The targets are never older than the group's epoch, so there is no state "Assigning".
	g.State, g.Epoch, g.AssignmentEpoch, g.AssignorName = d.State, d.Epoch, d.Epoch, d.Assignor
	var topics []string
	for _, m := range d.Members {
		topics = append(append(topics, m.Names...), m.Matched...)
	}
	if !h.User.MaySeeMembers(topics, token.Subscribe, token.Manage) {
		return g
	}
	for _, m := range d.Members {
		member := kmsg.ConsumerGroupDescribeResponseGroupMember{
			MemberID: m.ID, InstanceID: protocol.OrNull(m.InstanceID), RackID: protocol.OrNull(m.Rack), MemberEpoch: m.Epoch,
			ClientID: m.ClientID, ClientHost: "/" + m.Host, MemberType: consumerMemberType,
			SubscribedTopics: m.Names, SubscribedTopicRegex: protocol.OrNull(m.Regex),
			Assignment: describedAssignment(m.Current), TargetAssignment: describedAssignment(m.Target),
		}
		if m.Status == consumergroup.Away {
			member.MemberEpoch = consumergroup.AwayEpoch
		}
		g.Members = append(g.Members, member)
	}
	return g
}

func describedAssignment(topics []consumergroup.TopicPartitions) (a kmsg.Assignment) {
	for _, t := range topics {
		a.TopicPartitions = append(a.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: t.Log, Topic: t.Topic, Partitions: t.Partitions})
	}
	return a
}

// describeAsClassic shows a group of the consumer protocol to the tools that know only DescribeGroups.
func describeAsClassic(g *kmsg.DescribeGroupsResponseGroup, stored group.Membership) {
	for _, m := range stored.Consumers {
		g.Protocol = group.ReservedProtocol
		subscription := kmsg.ConsumerMemberMetadata{Topics: m.Subscribed()}
		g.Members = append(g.Members, kmsg.DescribeGroupsResponseGroupMember{
			MemberID: m.ID, InstanceID: protocol.OrNull(m.InstanceID), ClientID: m.ClientID, ClientHost: "/" + m.Host,
			ProtocolMetadata: subscription.AppendTo(nil), MemberAssignment: consumergroup.ClassicAssignment(m),
		})
	}
}
