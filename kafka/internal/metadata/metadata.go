// SPDX-License-Identifier: Apache-2.0

// Package metadata serves Metadata and DescribeCluster, which list brokers, topics and their leaders.
package metadata

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/internal/brokerapi"
	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/user"
)

// Handler serves one user. Only CreateMissing may be nil.
type Handler struct {
	User    *user.User
	Catalog *catalog.Catalog
	Cluster string // the cluster's name
	Report  protocol.Report
	// Absent is that of kafka.Broker.
	Absent func() []string
	// CreateMissing creates the asked topics that do not exist.
	CreateMissing func(context.Context, []kmsg.MetadataRequestTopic)
}

// Metadata lists brokers and topics. A topic's id is that of its log.
func (h *Handler) Metadata(ctx context.Context, r *kmsg.MetadataRequest) kmsg.Response {
	out := kmsg.NewPtrMetadataResponse()
	out.ClusterID, out.ControllerID = &h.Cluster, catalog.BrokerID(h.Catalog.Node())
	if r.IncludeClusterAuthorizedOperations {
		out.AuthorizedOperations = h.User.ClusterOperations()
	}
	byName, byID := askedTopics(r)
	if h.CreateMissing != nil && (r.AllowAutoTopicCreation || r.Version < 4) { // older versions cannot ask
		h.CreateMissing(ctx, byName)
	}
	view := h.newTopicView()
	view.operations = r.IncludeTopicAuthorizedOperations
	if r.Topics == nil || (r.Version == 0 && len(r.Topics) == 0) {
		for _, t := range h.User.Topics() {
			out.Topics = append(out.Topics, view.describe(t))
		}
	}
	for _, asked := range byName {
		out.Topics = append(out.Topics, view.describeName(*asked.Topic))
	}
	for _, id := range byID {
		out.Topics = append(out.Topics, view.describeID(id))
	}
	out.Brokers = view.brokers()
	return out
}

// askedTopics returns the topics of a request, without repeats. An id takes precedence, because the
// Java client sends an empty name with it.
func askedTopics(r *kmsg.MetadataRequest) (byName []kmsg.MetadataRequestTopic, byID [][16]byte) {
	names, ids := map[string]bool{}, map[[16]byte]bool{}
	for _, asked := range r.Topics {
		hasID := asked.Topic == nil || asked.TopicID != [16]byte{}
		switch {
		case hasID && !ids[asked.TopicID]:
			ids[asked.TopicID] = true
			byID = append(byID, asked.TopicID)
		case !hasID && !names[*asked.Topic]:
			names[*asked.Topic] = true
			byName = append(byName, asked)
		}
	}
	return byName, byID
}

// DescribeCluster lists the same brokers as a Metadata request for no topics.
func (h *Handler) DescribeCluster(_ context.Context, r *kmsg.DescribeClusterRequest) kmsg.Response {
	out := kmsg.NewPtrDescribeClusterResponse()
	out.ClusterID, out.ControllerID = h.Cluster, catalog.BrokerID(h.Catalog.Node())
	if r.IncludeClusterAuthorizedOperations {
		out.ClusterAuthorizedOperations = h.User.ClusterOperations()
	}
	for _, b := range h.newTopicView().brokers() {
		out.Brokers = append(out.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack})
	}
	return out
}

// topicView describes topics for one response.
type topicView struct {
	*Handler
	down       []string        // the brokers that are unreachable
	leaders    map[string]bool // the brokers that lead a partition in the response
	operations bool            // the client asked for its authorized operations
}

func (h *Handler) newTopicView() *topicView {
	return &topicView{Handler: h, down: h.Catalog.Down(), leaders: map[string]bool{}}
}

// brokers lists the brokers that are not absent, or that lead a described partition.
//
// A broker that is merely unreachable stays listed, although its leaders move at once. Clients discard
// their state of a broker that leaves the list, and librdkafka can hang if it then returns.
func (v *topicView) brokers() []kmsg.MetadataResponseBroker {
	var absent []string
	if len(v.down) > 0 {
		absent = v.Absent()
	}
	var all []kmsg.MetadataResponseBroker
	for _, b := range v.Catalog.Listeners() {
		if slices.Contains(absent, b.Name) && !v.leaders[b.Name] {
			continue // admin clients call every broker in the list
		}
		listed := kmsg.MetadataResponseBroker{NodeID: b.ID, Host: b.Host, Port: b.Port}
		if b.Rack != "" {
			listed.Rack = &b.Rack
		}
		all = append(all, listed)
	}
	return all
}

func (v *topicView) describeName(name string) kmsg.MetadataResponseTopic {
	t, refusal := v.User.Topic(name, user.TopicActions()...)
	if refusal == nil {
		return v.describe(t)
	}
	if catalog.IsInternal(name) { // the response has no field for the reason
		v.Report("a Kafka client asked for an internal topic", "error", refusal)
	}
	out := kmsg.NewMetadataResponseTopic()
	out.Topic, out.ErrorCode = &name, refusal.Code
	return out
}

func (v *topicView) describeID(id [16]byte) kmsg.MetadataResponseTopic {
	t, refusal := v.User.TopicByID(id, user.TopicActions()...)
	if refusal == nil {
		return v.describe(t)
	}
	out := kmsg.NewMetadataResponseTopic()
	out.TopicID, out.ErrorCode = id, refusal.Code
	return out
}

func (v *topicView) describe(t catalog.Topic) kmsg.MetadataResponseTopic {
	out := kmsg.NewMetadataResponseTopic()
	out.Topic, out.TopicID = &t.TopicName, t.ID
	if v.operations {
		out.AuthorizedOperations = v.User.TopicOperations(t)
	}
	for i := range int32(len(t.Routes)) {
		out.Partitions = append(out.Partitions, v.describePartition(t, i))
	}
	return out
}

func (v *topicView) describePartition(t catalog.Topic, partition int32) kmsg.MetadataResponseTopicPartition {
	p := kmsg.NewMetadataResponseTopicPartition()
	p.Partition, p.Leader, p.ErrorCode = partition, -1, errcode.LeaderNotAvailable
	p.LeaderEpoch = v.Catalog.LeaderEpoch(t, partition)
	leader := t.Routes[partition].Leader
	if b, ok := v.Catalog.Broker(leader); ok {
		p.Leader, p.ErrorCode = b.ID, errcode.None
		v.leaders[leader] = true
	}
	set := v.Catalog.Replication(t.ID, uint32(partition))
	for _, member := range replicasOf(set, leader) {
		id := catalog.BrokerID(member)
		p.Replicas = append(p.Replicas, id)
		switch {
		case member == leader:
			p.ISR = append(p.ISR, id)
		case slices.Contains(v.down, member):
			p.OfflineReplicas = append(p.OfflineReplicas, id)
		case set.Counts(member):
			p.ISR = append(p.ISR, id)
		}
	}
	return p
}

// replicasOf lists a shard's replicas with the preferred leader first. That is the leader itself,
// unless a move is about to replace it. The set is nil for a shard with one copy.
func replicasOf(set *brokerapi.Replication, leader string) []string {
	var members []string
	preferred := leader
	if set != nil {
		members = slices.Clone(set.Members)
		if set.Move != nil && slices.Contains(members, set.Move.Leader) {
			preferred = set.Move.Leader
		}
	}
	if leader != "" && !slices.Contains(members, leader) { // the routes may be newer than the set
		members = append(members, leader)
	}
	if i := slices.Index(members, preferred); i > 0 {
		members = slices.Insert(slices.Delete(members, i, i+1), 0, preferred)
	}
	return members
}
