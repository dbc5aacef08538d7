// SPDX-License-Identifier: Apache-2.0

// Package txnapi serves InitProducerId and the requests of transactions. It checks grants, and converts
// between Kafka's messages and the calls of package txncoordinator. Package txn explains the protocol.
package txnapi

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupapi"
	"margay.dev/kafka/internal/groupshards"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/memory"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/txn"
	"margay.dev/kafka/internal/txncoordinator"
	"margay.dev/kafka/internal/txnservice"
	"margay.dev/kafka/internal/user"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// Handler serves one user.
type Handler struct {
	User         *user.User
	Budget       *memory.Budget
	Catalog      *catalog.Catalog
	Groups       *groupshards.Shards
	Transactions *txnservice.Service
	// Offsets is the user's handler of groups, which checks the offsets of a transaction.
	Offsets *groupapi.Handler
	Report  protocol.Report
	// Producers returns the Kafka producers of a shard that the broker leads.
	Producers func(ctx context.Context, shard control.ShardRef) ([]control.KafkaProducer, error)
	// CloseAsReplaced closes the user's connection with [protocol.ErrReplaced].
	CloseAsReplaced func()

	// refused is the producer that this connection has just told that a group refuses it, or nil.
	refused atomic.Pointer[txn.Identity]
}

// transactionCode converts a coordinator's result. fencedIsKnown is set if the request's version has the
// code PRODUCER_FENCED.
func (h *Handler) transactionCode(code int16, fencedIsKnown bool) int16 {
	switch {
	case code == txn.Replaced:
		h.CloseAsReplaced()
		return errcode.NotCoordinator
	case code == errcode.ProducerFenced && !fencedIsKnown:
		return errcode.InvalidProducerEpoch
	}
	return code
}

// transactionCoordinator returns an id's coordinator if it runs here and the user may produce.
func (h *Handler) transactionCoordinator(ctx context.Context, id string) (*txncoordinator.Shard, groupstore.Name, int16) {
	n, refusal := h.User.TransactionalName(id)
	if refusal == nil {
		refusal = h.Transactions.Enable(ctx)
	}
	if refusal != nil {
		h.reportProducer(refusal)
		return nil, n, refusal.Code
	}
	led, code := h.Groups.Led(ctx, n.Shard())
	return led.Transactions, n, code
}

// reportProducer logs why a producer was refused, because the responses have no field for the reason.
func (h *Handler) reportProducer(refusal *errcode.Error) {
	h.Report("a Kafka producer was refused", "remote", h.User.Remote, "client", h.User.ClientID, "cause", refusal)
}

func (h *Handler) transactionRequest(producer int64, epoch int16) txn.Request {
	return txn.Request{Producer: producer, Epoch: epoch, Connection: h.User.Connection}
}

// initTransactional serves InitProducerId for a transactional id.
func (h *Handler) initTransactional(ctx context.Context, r *kmsg.InitProducerIDRequest) (txn.Identity, int16) {
	shard, name, code := h.transactionCoordinator(ctx, *r.TransactionalID)
	if code != errcode.None {
		return txn.Identity{}, code
	}
	current := txn.Identity{Producer: r.ProducerID, Epoch: r.ProducerEpoch}
	next, code := shard.Init(ctx, name, current, time.Duration(r.TransactionTimeoutMillis)*time.Millisecond)
	return next, h.transactionCode(code, r.Version >= 4)
}

// AddPartitionsToTxn opens the transaction's slot in each partition.
func (h *Handler) AddPartitionsToTxn(ctx context.Context, r *kmsg.AddPartitionsToTxnRequest) kmsg.Response {
	out := kmsg.NewPtrAddPartitionsToTxnResponse()
	shard, name, code := h.transactionCoordinator(ctx, r.TransactionalID)
	var participants []txn.Participant
	refused := false
	for _, asked := range r.Topics {
		t, topicCode := h.transactionTopic(asked.Topic)
		results := kmsg.AddPartitionsToTxnResponseTopic{Topic: asked.Topic}
		for _, partition := range asked.Partitions {
			result := kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: partition, ErrorCode: cmp.Or(code, topicCode)}
			if result.ErrorCode == errcode.None && (partition < 0 || int(partition) >= len(t.Routes)) {
				result.ErrorCode = errcode.UnknownTopicOrPartition
			}
			if result.ErrorCode == errcode.None {
				participants = append(participants, txn.Participant{Topic: t.TopicName, Log: t.ID, Shard: uint32(partition), Catalog: t.Version})
			}
			refused = refused || result.ErrorCode != errcode.None
			results.Partitions = append(results.Partitions, result)
		}
		out.Topics = append(out.Topics, results)
	}
	// As in Kafka, all partitions are added or none.
	code = errcode.OperationNotAttempted
	if !refused && len(participants) > 0 {
		request := h.transactionRequest(r.ProducerID, r.ProducerEpoch)
		request.Forgot = h.hasForgotten(request.Identity, r.Version)
		code = shard.Add(ctx, name, request, participants)
		if code == errcode.None {
			h.refused.Store(nil)
		}
		code = h.transactionCode(code, r.Version >= 2)
	}
	for _, t := range out.Topics {
		for i := range t.Partitions {
			t.Partitions[i].ErrorCode = cmp.Or(t.Partitions[i].ErrorCode, code)
		}
	}
	return out
}

// hasForgotten reports whether a producer that adds partitions has begun a new transaction without ending the
// last. aiokafka does so after GROUP_AUTHORIZATION_FAILED: it forgets its partitions, and so sends no abort.
//
// A wrong guess would commit a part of a transaction. The producer must therefore have got the error on this
// connection, and use version 0. The clients that do so cannot continue a transaction after that error.
func (h *Handler) hasForgotten(producer txn.Identity, version int16) bool {
	refused := h.refused.Load()
	return version == 0 && refused != nil && *refused == producer
}

// transactionTopic finds a topic to which the user may produce.
func (h *Handler) transactionTopic(name string) (catalog.Topic, int16) {
	t, refusal := h.User.Topic(name, token.Publish, token.Write)
	switch {
	case refusal == nil && t.Importing():
		h.reportProducer(protocol.ImportingError(t.TopicName))
		return t, errcode.CoordinatorLoadInProgress // every client retries it
	case refusal == nil:
		return t, errcode.None
	case refusal.Code == errcode.TopicAuthorizationFailed:
		return t, refusal.Code
	case refusal.Code == errcode.LeaderNotAvailable: // the catalog is out of date
		return t, errcode.CoordinatorLoadInProgress
	}
	return t, errcode.UnknownTopicOrPartition
}

// AddOffsetsToTxn opens the transaction's slot in a group.
func (h *Handler) AddOffsetsToTxn(ctx context.Context, r *kmsg.AddOffsetsToTxnRequest) kmsg.Response {
	out := kmsg.NewPtrAddOffsetsToTxnResponse()
	shard, name, code := h.transactionCoordinator(ctx, r.TransactionalID)
	if _, refusal := h.User.GroupName(r.Group, token.Subscribe); refusal != nil {
		code = cmp.Or(code, refusal.Code)
	}
	request := h.transactionRequest(r.ProducerID, r.ProducerEpoch)
	if code == errcode.None {
		code = shard.Add(ctx, name, request, []txn.Participant{{Group: r.Group}})
	}
	h.refused.Store(nil)
	if code == errcode.GroupAuthorizationFailed {
		h.refused.Store(&request.Identity)
	}
	out.ErrorCode = h.transactionCode(code, r.Version >= 2)
	return out
}

// EndTxn commits or aborts a transaction.
func (h *Handler) EndTxn(ctx context.Context, r *kmsg.EndTxnRequest) kmsg.Response {
	out := kmsg.NewPtrEndTxnResponse()
	h.refused.Store(nil)
	shard, name, code := h.transactionCoordinator(ctx, r.TransactionalID)
	if code == errcode.None {
		code = shard.End(ctx, name, h.transactionRequest(r.ProducerID, r.ProducerEpoch), r.Commit)
	}
	out.ErrorCode = h.transactionCode(code, r.Version >= 2)
	return out
}

// TxnOffsetCommit adds offsets to a transaction. Clients send it to the group's coordinator.
func (h *Handler) TxnOffsetCommit(ctx context.Context, r *kmsg.TxnOffsetCommitRequest) kmsg.Response {
	out := kmsg.NewPtrTxnOffsetCommitResponse()
	shard, name, groupCode := h.Offsets.Coordinator(ctx, r.Group, token.Subscribe)
	if _, refusal := h.User.TransactionalName(r.TransactionalID); refusal != nil {
		groupCode = refusal.Code
	}
	offsets := groupapi.NewOffsets()
	for _, asked := range r.Topics {
		t, topicCode := h.Offsets.OffsetsTopic(asked.Topic)
		results := kmsg.TxnOffsetCommitResponseTopic{Topic: asked.Topic}
		for _, p := range asked.Partitions {
			code := cmp.Or(groupCode, topicCode)
			if code == errcode.None {
				code = offsets.Add(t, p.Partition, groupstore.Offset{Offset: p.Offset, Metadata: protocol.OrEmpty(p.Metadata)}, p.LeaderEpoch)
			}
			results.Partitions = append(results.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
		}
		out.Topics = append(out.Topics, results)
	}
	if len(offsets.ByPartition) == 0 {
		return out
	}
	who := group.Identity{ID: r.MemberID, InstanceID: protocol.OrEmpty(r.InstanceID), Generation: r.Generation}
	code := shard.CommitInTransaction(ctx, name, h.transactionRequest(r.ProducerID, r.ProducerEpoch), who, offsets.ByPartition)
	code = h.transactionCode(code, false)
	for _, t := range out.Topics {
		for i := range t.Partitions {
			t.Partitions[i].ErrorCode = cmp.Or(t.Partitions[i].ErrorCode, code)
		}
	}
	return out
}

// InitProducerID starts an idempotent or a transactional producer. Shards learn of the former with its
// first batch. As in Kafka, it gets a new id even if it presents its current one.
func (h *Handler) InitProducerID(ctx context.Context, r *kmsg.InitProducerIDRequest) kmsg.Response {
	out := kmsg.NewPtrInitProducerIDResponse()
	given := txn.Identity{Producer: rand.Int64()}
	switch {
	case r.Version >= 3 && (r.ProducerID == -1) != (r.ProducerEpoch == -1):
		out.ErrorCode = errcode.InvalidRequest
		h.reportProducer(errcode.New(out.ErrorCode, "the producer's current id and epoch must be given together"))
	case r.TransactionalID != nil:
		given, out.ErrorCode = h.initTransactional(ctx, r)
	}
	if out.ErrorCode != errcode.None {
		given = txn.Identity{Producer: -1, Epoch: -1}
	}
	out.ProducerID, out.ProducerEpoch = given.Producer, given.Epoch
	return out
}
