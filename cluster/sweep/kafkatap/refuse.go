// SPDX-License-Identifier: Apache-2.0

package kafkatap

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// refuse makes a request fail as it can on Kafka. Clients hide the errors that they retry, so each of these
// reaches the application.
//
// A refused request never takes effect. After an error, an idempotent producer may use the batch's sequence
// again, and the node would take that new batch for a duplicate of a stored one.
func (l *link) refuse(x exchange, message []byte) error {
	switch req := x.request.(type) {
	case *kmsg.ProduceRequest:
		if req.Acks == 0 { // Kafka has no response for the error, and closes the connection
			return errDropped
		}
		x.refusal = refusedProduce(req)
		// The response to a harmless request keeps the refusal in order with the other responses.
		message = encodeRequest(message, kmsg.NewPtrApiVersionsRequest())
	case *kmsg.OffsetCommitRequest:
		// The node itself then refuses the commit, as after a session timeout.
		l.evict(req.MemberID)
	case *kmsg.EndTxnRequest:
		// The node itself then refuses the commit, with the code that the request's version has.
		l.expire(req)
	}
	l.pending <- x
	return writeMessage(l.up, message)
}

func refusedProduce(req *kmsg.ProduceRequest) *kmsg.ProduceResponse {
	res := kmsg.NewPtrProduceResponse()
	res.Version = req.Version
	for _, topic := range req.Topics {
		refused := kmsg.NewProduceResponseTopic()
		refused.Topic, refused.TopicID = topic.Topic, topic.TopicID
		for _, p := range topic.Partitions {
			result := kmsg.NewProduceResponseTopicPartition()
			result.Partition, result.BaseOffset = p.Partition, -1
			result.ErrorCode, result.ErrorMessage = kerr.UnknownServerError.Code, new("the sweep has refused this produce")
			refused.Partitions = append(refused.Partitions, result)
		}
		res.Topics = append(res.Topics, refused)
	}
	return res
}

// evict removes one of the application's members from its group.
func (t *Tap) evict(member string) {
	t.mu.Lock()
	leave := t.members[member]
	delete(t.members, member)
	t.mu.Unlock()
	if leave != nil {
		_ = t.call(leave) // after a failure the commit succeeds, which harms no application
	}
}

// expire does what a transaction's timeout does: it aborts the transaction and raises the epoch, which the producer
// may then ask for. The node treats a producer's own InitProducerId during a transaction in the same way.
func (t *Tap) expire(end *kmsg.EndTxnRequest) {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version = 3 // the first that names the producer
	req.TransactionalID, req.ProducerID, req.ProducerEpoch = &end.TransactionalID, end.ProducerID, end.ProducerEpoch
	t.mu.Lock()
	req.TransactionTimeoutMillis = t.timeouts[end.TransactionalID]
	t.mu.Unlock()
	_ = t.call(req) // after a failure the commit succeeds, which harms no application
}

// encodeRequest returns the message of req, with the correlation id of the request that it replaces.
func encodeRequest(replaced []byte, req kmsg.Request) []byte {
	const idPosition, sizeLength = 4, 4 // the id follows the key and the version
	id := int32(binary.BigEndian.Uint32(replaced[idPosition:]))
	return kmsg.NewRequestFormatter().AppendRequest(nil, req, id)[sizeLength:]
}

// encodeResponse returns the message of res, with the correlation id of the response that it replaces.
func encodeResponse(replaced []byte, res kmsg.Response) []byte {
	const idLength = 4
	header := replaced[:idLength:idLength]
	if res.IsFlexible() {
		header = append(header, 0) // no tags
	}
	return res.AppendTo(header)
}
