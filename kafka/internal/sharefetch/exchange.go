// SPDX-License-Identifier: Apache-2.0

package sharefetch

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/sharesession"
)

// exchange is a request of either kind, and its results.
type exchange struct {
	sharesession.Request
	renews               bool // the request has IsRenewAck
	maxRecords, maxBytes int
	maxWait              time.Duration

	// parts has each partition once, although librdkafka may list one twice. Clients read only its first
	// result.
	parts  []*part
	byName map[sharesession.Partition]*part
	failed bool // a part has a fetchErr
}

// part is one partition of an exchange.
type part struct {
	sharesession.Partition
	batches          []sharesession.Batch
	overdue          bool // the batches name a claim whose time has passed
	ackErr, fetchErr *errcode.Error
	records          []byte
	acquired         []sharesession.Acquired
}

func newFetchExchange(r *kmsg.ShareFetchRequest) *exchange {
	x := newExchange(r.GroupID, r.MemberID, r.ShareSessionEpoch, r.IsRenewAck)
	x.Fetch = true
	x.maxRecords, x.maxBytes = int(r.MaxRecords), int(r.MaxBytes)
	x.maxWait = time.Duration(r.MaxWaitMillis) * time.Millisecond
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			name := sharesession.Partition{Topic: t.TopicID, Index: p.Partition}
			x.Added = append(x.Added, name)
			var batches []sharesession.Batch
			for _, b := range p.AcknowledgementBatches {
				batches = append(batches, sharesession.Batch{First: b.FirstOffset, Last: b.LastOffset, Types: b.AcknowledgeTypes})
			}
			x.list(name, batches)
		}
	}
	for _, t := range r.ForgottenTopicsData {
		for _, index := range t.Partitions {
			x.Forgotten = append(x.Forgotten, sharesession.Partition{Topic: t.TopicID, Index: index})
		}
	}
	return x
}

func newAcknowledgeExchange(r *kmsg.ShareAcknowledgeRequest) *exchange {
	x := newExchange(r.GroupID, r.MemberID, r.ShareSessionEpoch, r.IsRenewAck)
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			var batches []sharesession.Batch
			for _, b := range p.AcknowledgementBatches {
				batches = append(batches, sharesession.Batch{First: b.FirstOffset, Last: b.LastOffset, Types: b.AcknowledgeTypes})
			}
			x.list(sharesession.Partition{Topic: t.TopicID, Index: p.Partition}, batches)
		}
	}
	return x
}

func newExchange(group, member *string, epoch int32, renews bool) *exchange {
	return &exchange{
		Group: protocol.OrEmpty(group), Member: protocol.OrEmpty(member), Epoch: epoch,
		renews: renews, byName: map[sharesession.Partition]*part{},
	}
}

// list adds a partition of the request.
func (x *exchange) list(name sharesession.Partition, batches []sharesession.Batch) {
	p := x.part(name)
	x.Acknowledges = x.Acknowledges || len(batches) > 0
	if len(p.batches) > 0 && len(batches) > 0 && batches[0].First < p.batches[0].First {
		p.batches, batches = batches, p.batches // only the batches of each entry must ascend
	}
	p.batches = append(p.batches, batches...)
}

// part returns a partition's entry, which it adds if there is none.
func (x *exchange) part(name sharesession.Partition) *part {
	p := x.byName[name]
	if p == nil {
		p = &part{Partition: name}
		x.byName[name] = p
		x.parts = append(x.parts, p)
	}
	return p
}

func (x *exchange) fetches() bool { return x.maxRecords > 0 && x.Epoch != sharesession.EpochClose }

// fail gives a partition an error instead of records.
func (x *exchange) fail(name sharesession.Partition, refusal *errcode.Error) {
	p := x.part(name)
	p.fetchErr = cmp.Or(p.fetchErr, refusal)
	x.failed = true
}

// byTopic groups the parts.
func (x *exchange) byTopic() (topics [][]*part) {
	index := map[[16]byte]int{}
	for _, p := range x.parts {
		i, ok := index[p.Topic]
		if !ok {
			i = len(topics)
			index[p.Topic] = i
			topics = append(topics, nil)
		}
		topics[i] = append(topics[i], p)
	}
	return topics
}

func (h *Handler) fetchResponse(x *exchange, refusal *errcode.Error) kmsg.Response {
	out := kmsg.NewPtrShareFetchResponse()
	out.ErrorCode, out.ErrorMessage = refusal.Fields()
	if refusal != nil {
		return out
	}
	out.AcquisitionLockTimeoutMillis = h.lockMillis()
	var named leaders
	for _, parts := range x.byTopic() {
		t := kmsg.ShareFetchResponseTopic{TopicID: parts[0].Topic}
		for _, p := range parts {
			r := kmsg.ShareFetchResponseTopicPartition{Partition: p.Index, Records: p.records}
			if r.Records == nil {
				r.Records = []byte{} // the field is not nullable
			}
			r.ErrorCode, r.ErrorMessage = p.fetchErr.Fields()
			r.AcknowledgeErrorCode, r.AcknowledgeErrorMessage = p.ackErr.Fields()
			r.CurrentLeader.LeaderID, r.CurrentLeader.LeaderEpoch = h.leaderOf(p, &named)
			for _, a := range p.acquired {
				r.AcquiredRecords = append(r.AcquiredRecords,
					kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{FirstOffset: a.First, LastOffset: a.Last, DeliveryCount: a.DeliveryCount})
			}
			t.Partitions = append(t.Partitions, r)
		}
		out.Topics = append(out.Topics, t)
	}
	out.NodeEndpoints = named
	return out
}

func (h *Handler) acknowledgeResponse(x *exchange, refusal *errcode.Error) kmsg.Response {
	out := kmsg.NewPtrShareAcknowledgeResponse()
	out.ErrorCode, out.ErrorMessage = refusal.Fields()
	if refusal != nil {
		return out
	}
	out.AcquisitionLockTimeoutMillis = h.lockMillis()
	var named leaders
	for _, parts := range x.byTopic() {
		t := kmsg.ShareAcknowledgeResponseTopic{TopicID: parts[0].Topic}
		for _, p := range parts {
			r := kmsg.ShareAcknowledgeResponseTopicPartition{Partition: p.Index}
			r.ErrorCode, r.ErrorMessage = p.ackErr.Fields()
			r.CurrentLeader.LeaderID, r.CurrentLeader.LeaderEpoch = h.leaderOf(p, &named)
			t.Partitions = append(t.Partitions, r)
		}
		out.Topics = append(out.Topics, t)
	}
	for _, e := range named {
		out.NodeEndpoints = append(out.NodeEndpoints, kmsg.ShareAcknowledgeResponseNodeEndpoint(e))
	}
	return out
}

// leaders lists the brokers that a response names.
type leaders []kmsg.ShareFetchResponseNodeEndpoint

// leaderOf returns the other broker that leads a partition, if the partition's error asks for one, and adds
// it to named.
func (h *Handler) leaderOf(p *part, named *leaders) (id, epoch int32) {
	const unknown = -1 // 0 would name a broker
	if refusal := cmp.Or(p.fetchErr, p.ackErr); refusal == nil || refusal.Code != errcode.NotLeaderOrFollower {
		return unknown, unknown
	}
	t, refusal := h.topic(p.Topic)
	if refusal != nil || p.Index < 0 || int(p.Index) >= len(t.Routes) {
		return unknown, unknown
	}
	b, ok := h.Catalog.Broker(t.Routes[p.Index].Leader)
	if !ok || b.Name == h.Catalog.Node() {
		return unknown, unknown
	}
	if !slices.ContainsFunc(*named, func(e kmsg.ShareFetchResponseNodeEndpoint) bool { return e.NodeID == b.ID }) {
		*named = append(*named, kmsg.ShareFetchResponseNodeEndpoint{NodeID: b.ID, Host: b.Host, Port: b.Port, Rack: protocol.OrNull(b.Rack)})
	}
	return b.ID, h.Catalog.LeaderEpoch(t, p.Index)
}
