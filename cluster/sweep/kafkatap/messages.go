// SPDX-License-Identifier: Apache-2.0

package kafkatap

import (
	"cmp"
	"context"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/internal/tap"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// refetchInterval slows a consumer whose records are delayed, because the node has them at once.
	refetchInterval = 50 * time.Millisecond
	// The epochs with which a heartbeat joins and leaves its group.
	joinEpoch  = 0
	leaveEpoch = -1
	// acceptType is the type of a share consumer's acknowledgement that accepts records.
	acceptType = 1
)

// noteReader reports a request with which the application reads.
func (t *Tap) noteReader(request kmsg.Request) {
	switch req := request.(type) {
	case *kmsg.JoinGroupRequest:
		t.beginJoin(req.Group) // before Reading, after which the test could begin
		t.observer.Reading(tap.Reader{Kind: control.ConsumerKafka, Name: req.Group})
	case *kmsg.ConsumerGroupHeartbeatRequest:
		if req.MemberEpoch == joinEpoch {
			t.beginJoin(req.Group)
		}
		t.observer.Reading(tap.Reader{Kind: control.ConsumerKafka, Name: req.Group})
	case *kmsg.FetchRequest:
		t.noteFetch(req)
		t.observer.Reading(tap.Reader{})
	case *kmsg.OffsetCommitRequest: // a consumer that assigns its own partitions never joins
		t.observer.Reading(tap.Reader{Kind: control.ConsumerKafka, Name: req.Group})
	case *kmsg.TxnOffsetCommitRequest:
		t.observer.Reading(tap.Reader{Kind: control.ConsumerKafka, Name: req.Group})
	case *kmsg.LeaveGroupRequest:
		t.observer.Note("leaves the group " + req.Group)
	case *kmsg.ShareFetchRequest:
		for _, topic := range req.Topics {
			if req.GroupID != nil {
				t.observer.Reading(tap.Reader{Kind: control.ConsumerGroup, Log: t.topic("", topic.TopicID), Name: *req.GroupID})
			}
		}
	}
}

// operations returns the operations of a request, one for each topic.
func (t *Tap) operations(request kmsg.Request) (events []tap.Event) {
	add := func(kind tap.Kind, topic string, e tap.Event) {
		if topic != "" {
			e.Point, e.Kafka = tap.Point{Kind: kind, Log: topic, Shard: tap.AnyShard}, true
			events = append(events, e)
		}
	}
	switch req := request.(type) {
	case *kmsg.ProduceRequest:
		for _, topic := range req.Topics {
			name := t.topic(topic.Topic, topic.TopicID)
			add(tap.Publish, name, produceEvent(req, topic))
			if req.TransactionID != nil {
				t.noteTransaction(*req.TransactionID, transaction{last: name})
			}
		}
	case *kmsg.OffsetCommitRequest:
		for _, topic := range req.Topics {
			add(tap.Commit, t.topic(topic.Topic, topic.TopicID), t.commitEvent(req, topic))
		}
	case *kmsg.TxnOffsetCommitRequest:
		for _, topic := range req.Topics {
			t.noteTransaction(req.TransactionalID, transaction{input: topic.Topic, last: topic.Topic})
			t.seen.noteCommit(req.Group, topic.Topic)
		}
	case *kmsg.InitProducerIDRequest:
		if req.TransactionalID != nil {
			t.noteTimeout(*req.TransactionalID, req.TransactionTimeoutMillis)
		}
	case *kmsg.AddPartitionsToTxnRequest:
		t.noteProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	case *kmsg.AddOffsetsToTxnRequest:
		t.noteProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	case *kmsg.EndTxnRequest:
		ended := t.endTransaction(req.TransactionalID)
		if req.Commit {
			add(tap.Commit, ended.name(), tap.Event{Refusable: true, Alias: ended.last, Detail: "transaction " + req.TransactionalID})
		}
	case *kmsg.ShareAcknowledgeRequest:
		for _, topic := range req.Topics {
			if slices.ContainsFunc(topic.Partitions, acceptsAlone) {
				add(tap.Ack, t.topic("", topic.TopicID), tap.Event{})
			}
		}
	case *kmsg.ShareFetchRequest:
		for _, topic := range req.Topics {
			if slices.ContainsFunc(topic.Partitions, acceptsWithFetch) {
				add(tap.Ack, t.topic("", topic.TopicID), tap.Event{})
			}
		}
	}
	return events
}

func acceptsAlone(p kmsg.ShareAcknowledgeRequestTopicPartition) bool {
	for _, b := range p.AcknowledgementBatches {
		if slices.Contains(b.AcknowledgeTypes, acceptType) {
			return true
		}
	}
	return false
}

func acceptsWithFetch(p kmsg.ShareFetchRequestTopicPartition) bool {
	for _, b := range p.AcknowledgementBatches {
		if slices.Contains(b.AcknowledgeTypes, acceptType) {
			return true
		}
	}
	return false
}

func (t *Tap) noteTimeout(id string, millis int32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timeouts[id] = millis
}

// noteProducer keeps the request that aborts a producer's transaction.
func (t *Tap) noteProducer(id string, producer int64, epoch int16) {
	abort := kmsg.NewPtrEndTxnRequest()
	abort.Version = 3 // the last that Kafka 3.6 has
	abort.TransactionalID, abort.ProducerID, abort.ProducerEpoch = id, producer, epoch
	t.mu.Lock()
	defer t.mu.Unlock()
	t.aborts[id] = abort
}

// transaction holds the topics that can name a transaction's commit.
type transaction struct {
	input string // the last topic whose offsets it commits; empty if there is none
	last  string // the last topic that it has used in any way
}

// name prefers the input. A client may send a transaction's records before or after its offsets, so the
// last topic varies between trials.
func (x transaction) name() string { return cmp.Or(x.input, x.last) }

// noteTransaction adds the topics of a request to the open transaction of a transactional id.
func (t *Tap) noteTransaction(id string, used transaction) {
	t.mu.Lock()
	defer t.mu.Unlock()
	used.input = cmp.Or(used.input, t.transacting[id].input)
	t.transacting[id] = used
}

// endTransaction forgets the open transaction of a transactional id, and returns it.
func (t *Tap) endTransaction(id string) transaction {
	t.mu.Lock()
	defer t.mu.Unlock()
	ended := t.transacting[id]
	delete(t.transacting, id)
	return ended
}

// succeeded reports whether a response shows that its request has taken effect, at least in part.
func succeeded(response kmsg.Response) bool {
	switch res := response.(type) {
	case *kmsg.ProduceResponse:
		return slices.ContainsFunc(res.Topics, func(t kmsg.ProduceResponseTopic) bool {
			return slices.ContainsFunc(t.Partitions, func(p kmsg.ProduceResponseTopicPartition) bool { return p.ErrorCode == 0 })
		})
	case *kmsg.OffsetCommitResponse:
		return slices.ContainsFunc(res.Topics, func(t kmsg.OffsetCommitResponseTopic) bool {
			return slices.ContainsFunc(t.Partitions, func(p kmsg.OffsetCommitResponseTopicPartition) bool { return p.ErrorCode == 0 })
		})
	case *kmsg.EndTxnResponse:
		return res.ErrorCode == 0
	case *kmsg.ShareAcknowledgeResponse:
		return res.ErrorCode == 0
	case *kmsg.ShareFetchResponse:
		return res.ErrorCode == 0
	}
	return false
}

// noteMember keeps the request that removes the member which an exchange names.
func (t *Tap) noteMember(request kmsg.Request, response kmsg.Response) {
	var id string
	var leave kmsg.Request
	switch res := response.(type) {
	case *kmsg.JoinGroupResponse:
		join, _ := request.(*kmsg.JoinGroupRequest)
		r := kmsg.NewPtrLeaveGroupRequest()
		r.Version = 3 // the first with a list, which static members need
		r.Group = join.Group
		r.Members = []kmsg.LeaveGroupRequestMember{{MemberID: res.MemberID, InstanceID: join.InstanceID}}
		id, leave = res.MemberID, r
	case *kmsg.ConsumerGroupHeartbeatResponse:
		beat, _ := request.(*kmsg.ConsumerGroupHeartbeatRequest)
		r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		r.Version, r.Group, r.InstanceID = beat.Version, beat.Group, beat.InstanceID
		r.MemberID, r.MemberEpoch = beat.MemberID, leaveEpoch
		if res.MemberID != nil {
			r.MemberID = *res.MemberID
		}
		id, leave = r.MemberID, r
	case *kmsg.ShareGroupHeartbeatResponse:
		beat, _ := request.(*kmsg.ShareGroupHeartbeatRequest)
		r := kmsg.NewPtrShareGroupHeartbeatRequest()
		r.Version, r.GroupID = beat.Version, beat.GroupID
		r.MemberID, r.MemberEpoch = beat.MemberID, leaveEpoch
		id, leave = r.MemberID, r
	}
	if id != "" {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.members[id] = leave
	}
}

// deliver reports the deliveries of a response, and whether it has removed delayed records from it.
func (t *Tap) deliver(ctx context.Context, response kmsg.Response) (changed bool, err error) {
	switch res := response.(type) {
	case *kmsg.FetchResponse:
		for _, topic := range res.Topics {
			for i, p := range topic.Partitions {
				if len(p.RecordBatches) == 0 {
					continue
				}
				until, err := t.intercept(partition{t.topic(topic.Topic, topic.TopicID), p.Partition}, describeBatches(p.RecordBatches))
				if err != nil {
					return false, err
				}
				if until != nil { // the consumer's position stays, so it fetches them again
					topic.Partitions[i].RecordBatches = []byte{}
					changed = true
				}
			}
		}
		if changed {
			wait.Sleep(ctx, refetchInterval)
		}
	case *kmsg.ShareFetchResponse:
		for _, topic := range res.Topics {
			for _, p := range topic.Partitions {
				if len(p.AcquiredRecords) == 0 {
					continue
				}
				until, err := t.intercept(partition{t.topic("", topic.TopicID), p.Partition}, describeAcquired(p.AcquiredRecords))
				if err != nil {
					return false, err
				}
				if until != nil { // the records are claimed, so the whole response must wait
					wait.SleepOrWake(ctx, time.Hour, until)
				}
			}
		}
	}
	return changed, nil
}

// intercept reports a delivery. If the partition is delayed, it returns the channel that ends the delay.
func (t *Tap) intercept(p partition, detail string) (until <-chan struct{}, err error) {
	t.mu.Lock()
	until = t.delayed[p]
	t.mu.Unlock()
	if until != nil {
		select {
		case <-until:
		default:
			return until, nil
		}
	}
	point := tap.Point{After: true, Kind: tap.Deliver, Log: p.topic, Shard: int(p.number)}
	decision := t.observer.Intercept(tap.Event{Point: point, Kafka: true, Detail: detail})
	if decision.Drop {
		return nil, errDropped
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.delayed[p] = decision.Until
	return decision.Until, nil
}

// readAddresses notes the topics that a response names, and replaces the node's port with the tap's. It
// reports whether it has changed the response.
func (t *Tap) readAddresses(response kmsg.Response) bool {
	address, _ := t.listener.Addr().(*net.TCPAddr)
	port := int32(address.Port)
	switch res := response.(type) {
	case *kmsg.MetadataResponse:
		for i := range res.Brokers {
			res.Brokers[i].Port = port
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, topic := range res.Topics {
			if topic.Topic != nil {
				t.topics[topic.TopicID] = *topic.Topic
			}
		}
	case *kmsg.FindCoordinatorResponse:
		res.Port = port
		for i := range res.Coordinators {
			res.Coordinators[i].Port = port
		}
	case *kmsg.DescribeClusterResponse:
		for i := range res.Brokers {
			res.Brokers[i].Port = port
		}
	default:
		return false
	}
	return true
}
