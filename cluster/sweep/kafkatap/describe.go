// SPDX-License-Identifier: Apache-2.0

package kafkatap

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/internal/tap"
)

const (
	// RemedyAcks is the [tap.Event.Remedy] of a produce with acks=0.
	RemedyAcks = "the producer does not wait for a response, so it cannot learn of a failure: " +
		"set acks=all (kafka-go: RequiredAcks)"
	remedyIdempotence = "the producer is not idempotent, so its retry can store a record twice. If the check found a duplicate, " +
		"set enable.idempotence=true (sarama: Producer.Idempotent; KafkaJS: idempotent; kafka-go has no such setting), " +
		"or let the check allow duplicates"

	// batchPrefix is the size of a record batch's offset and length, which that length does not include.
	batchPrefix = 12
	// codecMask selects the compression in a batch's attributes.
	codecMask = 7
)

var errUnreadable = errors.New("the sweep cannot read the response")

// produceEvent returns the operation for one topic of a produce, without its point.
func produceEvent(req *kmsg.ProduceRequest, topic kmsg.ProduceRequestTopic) tap.Event {
	e := tap.Event{Refusable: true}
	var parts []string
	for _, p := range topic.Partitions {
		var b kmsg.RecordBatch
		readable := b.ReadFrom(p.Records) == nil
		if !readable || b.ProducerID < 0 {
			e.Remedy = remedyIdempotence
		}
		first := firstRecord(&b)
		parts = append(parts, fmt.Sprintf("partition %d, %s", p.Partition, tap.DescribeRecords(int(b.NumRecords), first.Key, first.Value)))
	}
	if req.Acks == 0 {
		e.Remedy = RemedyAcks
	}
	e.Detail = strings.Join(parts, "; ")
	return e
}

// firstRecord returns an empty record if the batch is malformed. The node judges that batch.
func firstRecord(b *kmsg.RecordBatch) (r kmsg.Record) {
	plain, err := kgo.DefaultDecompressor().Decompress(b.Records, kgo.CompressionCodecType(b.Attributes&codecMask))
	if err != nil || r.ReadFrom(plain) != nil {
		return kmsg.Record{}
	}
	return r
}

// commitEvent returns the operation for one topic of an offset commit, without its point.
func (t *Tap) commitEvent(req *kmsg.OffsetCommitRequest, topic kmsg.OffsetCommitRequestTopic) tap.Event {
	name := t.topic(topic.Topic, topic.TopicID)
	t.mu.Lock()
	defer t.mu.Unlock()
	e := tap.Event{Refusable: t.members[req.MemberID] != nil, Redundant: true, Detail: "group " + req.Group}
	for _, p := range topic.Partitions {
		e.Detail += fmt.Sprintf("; partition %d, next offset %d", p.Partition, p.Offset)
		if p.Offset != t.committed[position{req.Group, partition{name, p.Partition}}] {
			e.Redundant = false
		}
	}
	return e
}

// describeResult returns what a response adds to the detail of its request's operation on a topic.
func (t *Tap) describeResult(response kmsg.Response, name string) (text string) {
	res, ok := response.(*kmsg.ProduceResponse)
	if !ok {
		return ""
	}
	for _, topic := range res.Topics {
		if t.topic(topic.Topic, topic.TopicID) != name {
			continue
		}
		for _, p := range topic.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				text += fmt.Sprintf("; partition %d failed: %v", p.Partition, err)
			} else {
				text += fmt.Sprintf("; stored in partition %d at offset %d", p.Partition, p.BaseOffset)
			}
		}
	}
	return text
}

// describeBatches returns the offsets of a fetch's batches. The last batch may be incomplete.
func describeBatches(batches []byte) string {
	var first, end int64
	for b := new(kmsg.RecordBatch); b.ReadFrom(batches) == nil; batches = batches[batchPrefix+b.Length:] {
		if end == 0 {
			first = b.FirstOffset
		}
		end = b.FirstOffset + int64(b.LastOffsetDelta) + 1
	}
	return tap.DescribeOffsets(first, end-first)
}

func describeAcquired(runs []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord) string {
	var parts []string
	for _, run := range runs {
		parts = append(parts, tap.DescribeOffsets(run.FirstOffset, run.LastOffset-run.FirstOffset+1))
	}
	return strings.Join(parts, "; ")
}

// firstError returns an error of a response that shows no success.
func firstError(response kmsg.Response) error {
	var code int16
	switch res := response.(type) {
	case *kmsg.ProduceResponse:
		for _, topic := range res.Topics {
			for _, p := range topic.Partitions {
				code = cmp.Or(code, p.ErrorCode)
			}
		}
	case *kmsg.OffsetCommitResponse:
		for _, topic := range res.Topics {
			for _, p := range topic.Partitions {
				code = cmp.Or(code, p.ErrorCode)
			}
		}
	case *kmsg.EndTxnResponse:
		code = res.ErrorCode
	case *kmsg.ShareAcknowledgeResponse:
		code = res.ErrorCode
	case *kmsg.ShareFetchResponse:
		code = res.ErrorCode
	}
	return cmp.Or(kerr.ErrorForCode(code), errUnreadable)
}
