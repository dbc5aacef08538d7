// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/consumergroup"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/router"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// This file holds the requests of the consumer protocol, which clients select with
// group.protocol=consumer.

const (
	// defaultSessionTimeout is that of Kafka.
	defaultSessionTimeout = 45 * time.Second
	// minSessionTimeout leaves a second for each heartbeat; see [consumergroup.Result].
	minSessionTimeout = 3 * time.Second
	// consumerMemberType marks a described member as one of the consumer protocol.
	consumerMemberType = 1
)

func (c *conn) consumerGroupHeartbeat(ctx context.Context, r *kmsg.ConsumerGroupHeartbeatRequest) kmsg.Response {
	if r.Version == 0 && r.MemberEpoch == consumergroup.JoinEpoch && r.MemberID == "" {
		r.MemberID = rand.Text() // later versions make the client choose
	}
	result := c.consumerHeartbeat(ctx, r)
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

func (c *conn) consumerHeartbeat(ctx context.Context, r *kmsg.ConsumerGroupHeartbeatRequest) consumergroup.Result {
	name, refusal := c.user.groupName(r.Group, token.Subscribe)
	if refusal != nil {
		return consumergroup.Result{Err: refusal}
	}
	h, refusal := c.heartbeatOf(r)
	if refusal != nil {
		return consumergroup.Result{Err: refusal}
	}
	if h.Epoch == consumergroup.JoinEpoch && c.srv.catalog.withoutEpochs.Load() {
		// That broker refuses every heartbeat once it becomes the coordinator, which ends most clients.
		return consumergroup.Result{Err: errcode.New(errcode.UnsupportedVersion,
			"group.protocol=consumer needs format version 3: `margay status` shows what holds the version back")}
	}
	shard, code := c.srv.groups.coordinator(ctx, name.Shard())
	if code != errcode.None {
		return consumergroup.Result{Err: errcode.New(code, "this broker does not coordinate the group")}
	}
	result := shard.ConsumerHeartbeat(ctx, name, h)
	if result.Err != nil && result.Err.Code == errcode.InconsistentGroupProtocol && fallsBackToClassic(h.ID) {
		result.Err.Code = errcode.UnsupportedVersion
	}
	return result
}

// fallsBackToClassic recognizes franz-go, which alone pads the base64 of its member ids. After
// UNSUPPORTED_VERSION it uses the classic protocol, as it did with earlier releases. Such an application
// could otherwise not restart its members one by one after the brokers' upgrade.
func fallsBackToClassic(memberID string) bool { return strings.HasSuffix(memberID, "==") }

// heartbeatOf converts and checks a request. A field that is null stays nil.
func (c *conn) heartbeatOf(r *kmsg.ConsumerGroupHeartbeatRequest) (consumergroup.Heartbeat, *errcode.Error) {
	h := consumergroup.Heartbeat{
		ID: r.MemberID, InstanceID: orEmpty(r.InstanceID), Rack: orEmpty(r.RackID), Epoch: r.MemberEpoch,
		ClientID: c.user.clientID, Host: hostOf(c.socket.RemoteAddr()),
		SessionTimeout:   c.srv.cfg.SessionTimeout,
		RebalanceTimeout: time.Duration(r.RebalanceTimeoutMillis) * time.Millisecond,
		Assignor:         orEmpty(r.ServerAssignor), Regex: r.SubscribedTopicRegex,
		Readable: readableTopics{c.user, c.srv.cfg.Broker.Routes()},
	}
	if r.Topics != nil {
		h.Owned = make([]consumergroup.TopicPartitions, len(r.Topics))
	}
	for i, t := range r.Topics {
		h.Owned[i] = consumergroup.TopicPartitions{Log: t.TopicID, Partitions: t.Partitions}
	}
	if r.SubscribedTopicNames != nil && r.MemberEpoch >= consumergroup.JoinEpoch { // a member may always leave
		h.Names = []string{}
		for _, name := range r.SubscribedTopicNames {
			switch {
			case !control.ValidKafkaName(name):
				// No such topic can exist. The client learns that from Metadata, and reads its other topics.
			case !c.user.mayFetch(name):
				// The member would hold partitions that it cannot read, and keep them from the others.
				return h, errcode.New(errcode.TopicAuthorizationFailed, "the API key does not grant subscribe on topic %s", name)
			default:
				h.Names = append(h.Names, name)
			}
		}
		slices.Sort(h.Names)
		h.Names = slices.Compact(h.Names)
	}
	return h, h.Validate()
}

// mayFetch reports whether the user may read all of a topic, which need not exist.
func (u *user) mayFetch(topicName string) bool {
	return u.claimsFor(topicName).AllowsKey(token.Subscribe, u.fullName(topicName), nil)
}

// readableTopics implements [consumergroup.Readable]. It is safe to use after its request has ended.
type readableTopics struct {
	user   *user
	routes *router.Table
}

func (r readableTopics) View() consumergroup.View {
	grants := sha256.Sum256(fmt.Appendf(nil, "%q", r.user.claims().Grants))
	return consumergroup.View{Catalog: r.routes.Load().Version(), Grants: string(grants[:])}
}

func (r readableTopics) Topics() (names []string) {
	prefix := control.FullName(r.user.tenant, r.user.namespace, "")
	for l := range r.routes.Load().All() {
		if !strings.HasPrefix(l.Name, prefix) {
			continue
		}
		if t, ok := topicOf(l); ok && r.user.mayFetch(t.name) {
			names = append(names, t.name)
		}
	}
	return names
}

func (c *conn) consumerGroupDescribe(ctx context.Context, r *kmsg.ConsumerGroupDescribeRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	out := kmsg.NewPtrConsumerGroupDescribeResponse()
	out.Groups = forEachGroup(distinct(r.Groups), func(id string) kmsg.ConsumerGroupDescribeResponseGroup {
		g := c.describeConsumers(ctx, id)
		if r.IncludeAuthorizedOperations && g.ErrorCode == errcode.None {
			g.AuthorizedOperations = c.user.groupOperations()
		}
		return g
	})
	return out
}

func (c *conn) describeConsumers(ctx context.Context, id string) kmsg.ConsumerGroupDescribeResponseGroup {
	var d consumergroup.Description
	shard, name, code := c.coordinator(ctx, id, token.Subscribe, token.Manage)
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
	for _, m := range d.Members {
		member := kmsg.ConsumerGroupDescribeResponseGroupMember{
			MemberID: m.ID, InstanceID: orNull(m.InstanceID), RackID: orNull(m.Rack), MemberEpoch: m.Epoch,
			ClientID: m.ClientID, ClientHost: "/" + m.Host, MemberType: consumerMemberType,
			SubscribedTopics: m.Names, SubscribedTopicRegex: orNull(m.Regex),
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
	if g.State == consumergroup.Reconciling {
		g.State = group.Completing
	}
	for _, m := range stored.Consumers {
		g.Protocol = group.ReservedProtocol
		subscription := kmsg.ConsumerMemberMetadata{Topics: m.Subscribed()}
		g.Members = append(g.Members, kmsg.DescribeGroupsResponseGroupMember{
			MemberID: m.ID, InstanceID: orNull(m.InstanceID), ClientID: m.ClientID, ClientHost: "/" + m.Host,
			ProtocolMetadata: subscription.AppendTo(nil), MemberAssignment: consumergroup.ClassicAssignment(m),
		})
	}
}
