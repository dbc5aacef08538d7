// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/control"
)

// AbsenceReporter is implemented by a [Broker] that can tell a pause of another broker from a long absence.
// Without it, a broker leaves the metadata as soon as it is unreachable.
type AbsenceReporter interface {
	// Absent returns those of [Broker.Unreachable] that have been silent for as long as Kafka's broker
	// session lasts, which is nine seconds.
	Absent() []string
}

// metadata lists brokers and topics. A topic's id is that of its log.
func (c *conn) metadata(ctx context.Context, r *kmsg.MetadataRequest) kmsg.Response {
	out := kmsg.NewPtrMetadataResponse()
	out.ClusterID, out.ControllerID = &c.srv.cfg.Cluster, brokerID(c.srv.cfg.Node)
	if r.IncludeClusterAuthorizedOperations {
		out.AuthorizedOperations = c.user.clusterOperations()
	}
	byName, byID := askedTopics(r)
	if c.srv.createsOnUse() && (r.AllowAutoTopicCreation || r.Version < 4) { // older versions cannot ask
		c.createMissing(ctx, byName)
	}
	view := c.newTopicView()
	view.operations = r.IncludeTopicAuthorizedOperations
	if r.Topics == nil || r.Version == 0 && len(r.Topics) == 0 {
		for _, t := range c.topics() {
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

// describeCluster lists the same brokers as a Metadata request for no topics.
func (c *conn) describeCluster(_ context.Context, r *kmsg.DescribeClusterRequest) kmsg.Response {
	out := kmsg.NewPtrDescribeClusterResponse()
	out.ClusterID, out.ControllerID = c.srv.cfg.Cluster, brokerID(c.srv.cfg.Node)
	if r.IncludeClusterAuthorizedOperations {
		out.ClusterAuthorizedOperations = c.user.clusterOperations()
	}
	for _, b := range c.newTopicView().brokers() {
		out.Brokers = append(out.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack})
	}
	return out
}

// topicView describes topics for one response.
type topicView struct {
	conn       *conn
	catalog    *catalog
	down       []string        // the brokers that are unreachable
	leaders    map[string]bool // the brokers that lead a partition in the response
	operations bool            // the client asked for its authorized operations
}

func (c *conn) newTopicView() *topicView {
	return &topicView{conn: c, catalog: c.srv.catalog, down: c.srv.catalog.down(), leaders: map[string]bool{}}
}

// brokers lists the brokers that are not absent, or that lead a described partition.
//
// A broker that is merely unreachable stays listed, although its leaders move at once. Clients discard
// their state of a broker that leaves the list, and librdkafka can hang if it then returns.
func (v *topicView) brokers() []kmsg.MetadataResponseBroker {
	absent := v.down
	if reporter, ok := v.conn.srv.cfg.Broker.(AbsenceReporter); ok && len(v.down) > 0 {
		absent = reporter.Absent()
	}
	var all []kmsg.MetadataResponseBroker
	for _, b := range v.catalog.listeners() {
		if slices.Contains(absent, b.name) && !v.leaders[b.name] {
			continue // admin clients call every broker in the list
		}
		listed := kmsg.MetadataResponseBroker{NodeID: b.id, Host: b.host, Port: b.port}
		if b.rack != "" {
			listed.Rack = &b.rack
		}
		all = append(all, listed)
	}
	return all
}

func (v *topicView) describeName(name string) kmsg.MetadataResponseTopic {
	t, refusal := v.conn.topic(name, topicActions()...)
	if refusal == nil {
		return v.describe(t)
	}
	if isInternal(name) { // the response has no field for the reason
		v.conn.srv.report("a Kafka client asked for an internal topic", "error", refusal)
	}
	out := kmsg.NewMetadataResponseTopic()
	out.Topic, out.ErrorCode = &name, refusal.Code
	return out
}

func (v *topicView) describeID(id [16]byte) kmsg.MetadataResponseTopic {
	t, refusal := v.conn.topicByID(id, topicActions()...)
	if refusal == nil {
		return v.describe(t)
	}
	out := kmsg.NewMetadataResponseTopic()
	out.TopicID, out.ErrorCode = id, refusal.Code
	return out
}

func (v *topicView) describe(t topic) kmsg.MetadataResponseTopic {
	out := kmsg.NewMetadataResponseTopic()
	out.Topic, out.TopicID = &t.name, t.ID
	if v.operations {
		out.AuthorizedOperations = v.conn.user.topicOperations(t)
	}
	for i := range int32(len(t.routes)) {
		out.Partitions = append(out.Partitions, v.describePartition(t, i))
	}
	return out
}

func (v *topicView) describePartition(t topic, partition int32) kmsg.MetadataResponseTopicPartition {
	p := kmsg.NewMetadataResponseTopicPartition()
	p.Partition, p.Leader, p.ErrorCode = partition, -1, errcode.LeaderNotAvailable
	p.LeaderEpoch = v.conn.srv.leaderEpoch(t, partition)
	leader := t.routes[partition].Leader
	if b, ok := v.catalog.broker(leader); ok {
		p.Leader, p.ErrorCode = b.id, errcode.None
		v.leaders[leader] = true
	}
	set := v.catalog.replication(t.ID, uint32(partition))
	for _, member := range replicasOf(set, leader) {
		id := brokerID(member)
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
func replicasOf(set *control.Replication, leader string) []string {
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
