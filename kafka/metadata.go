// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
)

// metadata lists brokers and topics. Leader epochs stay -1: without topic ids, the Java client would
// ignore the lower epochs of a topic that was created again.
func (c *conn) metadata(ctx context.Context, r *kmsg.MetadataRequest) kmsg.Response {
	out := kmsg.NewPtrMetadataResponse()
	out.ClusterID, out.ControllerID = &c.srv.cfg.Cluster, brokerID(c.srv.cfg.Node)
	if c.srv.dev() && (r.AllowAutoTopicCreation || r.Version < 4) { // older versions cannot ask
		c.createMissing(ctx, r.Topics)
	}
	view := topicView{catalog: c.srv.catalog, down: c.srv.catalog.down(), leaders: map[string]bool{}}
	if r.Topics == nil || r.Version == 0 && len(r.Topics) == 0 {
		for _, t := range c.topics() {
			out.Topics = append(out.Topics, view.describe(t.name, t, nil))
		}
	}
	seen := map[string]bool{}
	for _, asked := range r.Topics {
		if asked.Topic != nil && !seen[*asked.Topic] {
			seen[*asked.Topic] = true
			t, refusal := c.topic(*asked.Topic, topicActions()...)
			out.Topics = append(out.Topics, view.describe(*asked.Topic, t, refusal))
		}
	}
	for _, b := range c.srv.catalog.listeners() {
		if slices.Contains(view.down, b.name) && !view.leaders[b.name] {
			continue // admin clients call every broker in the list
		}
		listed := kmsg.MetadataResponseBroker{NodeID: b.id, Host: b.host, Port: b.port}
		if b.rack != "" {
			listed.Rack = &b.rack
		}
		out.Brokers = append(out.Brokers, listed)
	}
	return out
}

// topicView describes topics for one response.
type topicView struct {
	catalog *catalog
	down    []string
	leaders map[string]bool // the brokers that lead a partition in the response
}

func (v *topicView) describe(name string, t topic, refusal *errcode.Error) kmsg.MetadataResponseTopic {
	out := kmsg.NewMetadataResponseTopic()
	out.Topic = &name
	out.ErrorCode, _ = refusal.Fields()
	for i := range t.routes {
		p := kmsg.NewMetadataResponseTopicPartition()
		p.Partition, p.Leader, p.ErrorCode = int32(i), -1, errcode.LeaderNotAvailable
		leader := t.routes[i].Leader
		if b, ok := v.catalog.broker(leader); ok {
			p.Leader, p.ErrorCode, v.leaders[leader] = b.id, errcode.None, true
		}
		var members, lost []string
		if set := v.catalog.replication(t.ID, uint32(i)); set != nil {
			members, lost = set.Members, set.Lost
		} else if leader != "" {
			members = []string{leader}
		}
		for _, member := range members {
			id := brokerID(member)
			p.Replicas = append(p.Replicas, id)
			if member != leader && slices.Contains(v.down, member) {
				p.OfflineReplicas = append(p.OfflineReplicas, id)
			} else if !slices.Contains(lost, member) {
				p.ISR = append(p.ISR, id)
			}
		}
		out.Partitions = append(out.Partitions, p)
	}
	return out
}
