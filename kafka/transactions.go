// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/txn"
	"margay.dev/kafka/internal/txncoordinator"
	"margay.dev/wire/token"
)

// This file holds the requests that a transactional producer sends to its coordinator. Package txn
// explains the protocol.

// registerTransactions lists the requests of transactions. Later versions belong to transaction.version 2
// (KIP-890), which librdkafka and Java 3 cannot use.
func registerTransactions(m map[int16]api) {
	register(m, 0, 3, largeRequest, (*conn).addPartitionsToTxn)
	register(m, 0, 3, smallRequest, (*conn).addOffsetsToTxn)
	register(m, 0, 3, largeRequest, (*conn).txnOffsetCommit)
	register(m, 0, 3, smallRequest, (*conn).endTxn)
	register(m, 0, 1, mediumRequest, (*conn).listTransactions)
	register(m, 0, 0, mediumRequest, (*conn).describeTransactions)
	register(m, 0, 0, mediumRequest, (*conn).describeProducers)
}

var errReplaced = errors.New("the producer may have replaced this connection, so its request may be late")

// closeAsReplaced closes the connection without a response. A client that still uses it repeats its
// requests on a new one. Only the responder calls it.
func (c *conn) closeAsReplaced() {
	c.skipped = true
	c.stop(errReplaced)
}

// transactionCode converts a coordinator's result. fencedIsKnown is set if the request's version has the
// code PRODUCER_FENCED.
func (c *conn) transactionCode(code int16, fencedIsKnown bool) int16 {
	switch {
	case code == txn.Replaced:
		c.closeAsReplaced()
		return errcode.NotCoordinator
	case code == errcode.ProducerFenced && !fencedIsKnown:
		return errcode.InvalidProducerEpoch
	}
	return code
}

// mayUseTransactions reports whether the user has one of the actions, or may produce, on some topic of
// the namespace.
func (u *user) mayUseTransactions(actions ...token.Action) bool {
	for _, a := range append(actions, token.Publish, token.Write) {
		if u.claims().AllowsSome(a, u.tenant, u.namespace) {
			return true
		}
	}
	return false
}

// transactionalName checks a transactional id, and that the user may produce or has one of the actions.
func (u *user) transactionalName(id string, actions ...token.Action) (groupstore.Name, *errcode.Error) {
	n := groupstore.Name{Tenant: u.tenant, Namespace: u.namespace, Group: id}
	switch {
	case !u.mayUseTransactions(actions...):
		return n, errcode.New(errcode.TransactionalIDAuthorizationFailed, "the API key does not grant publish on any topic in %s/%s", u.tenant, u.namespace)
	case !group.ValidName(id):
		return n, errcode.New(errcode.InvalidRequest, "transactional.id must be 1 to %d bytes of UTF-8", group.MaxName)
	}
	return n, nil
}

// transactionCoordinator returns an id's coordinator if it runs here and the user may produce.
func (c *conn) transactionCoordinator(ctx context.Context, id string) (*txncoordinator.Shard, groupstore.Name, int16) {
	n, refusal := c.user.transactionalName(id)
	if refusal == nil {
		refusal = c.srv.transactions.enable(ctx)
	}
	if refusal != nil {
		c.reportProducer(refusal)
		return nil, n, refusal.Code
	}
	led, code := c.srv.groups.ledShard(ctx, n.Shard())
	return led.transactions, n, code
}

// reportProducer logs why a producer was refused, because the responses have no field for the reason.
func (c *conn) reportProducer(refusal *errcode.Error) {
	c.srv.report("a Kafka producer was refused", "remote", c.socket.RemoteAddr().String(), "client", c.user.clientID, "cause", refusal)
}

func (c *conn) transactionRequest(producer int64, epoch int16) txn.Request {
	return txn.Request{Identity: txn.Identity{Producer: producer, Epoch: epoch}, Connection: c.number}
}

// initTransactional serves InitProducerId for a transactional id.
func (c *conn) initTransactional(ctx context.Context, r *kmsg.InitProducerIDRequest) (txn.Identity, int16) {
	shard, name, code := c.transactionCoordinator(ctx, *r.TransactionalID)
	if code != errcode.None {
		return txn.Identity{}, code
	}
	current := txn.Identity{Producer: r.ProducerID, Epoch: r.ProducerEpoch}
	next, code := shard.Init(ctx, name, current, time.Duration(r.TransactionTimeoutMillis)*time.Millisecond)
	return next, c.transactionCode(code, r.Version >= 4)
}

func (c *conn) addPartitionsToTxn(ctx context.Context, r *kmsg.AddPartitionsToTxnRequest) kmsg.Response {
	out := kmsg.NewPtrAddPartitionsToTxnResponse()
	shard, name, code := c.transactionCoordinator(ctx, r.TransactionalID)
	var participants []txn.Participant
	refused := false
	for _, asked := range r.Topics {
		t, topicCode := c.transactionTopic(asked.Topic)
		results := kmsg.AddPartitionsToTxnResponseTopic{Topic: asked.Topic}
		for _, partition := range asked.Partitions {
			result := kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: partition, ErrorCode: cmp.Or(code, topicCode)}
			if result.ErrorCode == errcode.None && (partition < 0 || int(partition) >= len(t.routes)) {
				result.ErrorCode = errcode.UnknownTopicOrPartition
			}
			if result.ErrorCode == errcode.None {
				participants = append(participants, txn.Participant{Topic: t.name, Log: t.ID, Shard: uint32(partition), Catalog: t.Version})
			}
			refused = refused || result.ErrorCode != errcode.None
			results.Partitions = append(results.Partitions, result)
		}
		out.Topics = append(out.Topics, results)
	}
	// As in Kafka, all partitions are added or none.
	code = errcode.OperationNotAttempted
	if !refused && len(participants) > 0 {
		code = shard.Add(ctx, name, c.transactionRequest(r.ProducerID, r.ProducerEpoch), participants)
		code = c.transactionCode(code, r.Version >= 2)
	}
	for _, t := range out.Topics {
		for i := range t.Partitions {
			t.Partitions[i].ErrorCode = cmp.Or(t.Partitions[i].ErrorCode, code)
		}
	}
	return out
}

// transactionTopic finds a topic to which the user may produce.
func (c *conn) transactionTopic(name string) (topic, int16) {
	t, refusal := c.topic(name, token.Publish, token.Write)
	switch {
	case refusal == nil:
		return t, errcode.None
	case refusal.Code == errcode.TopicAuthorizationFailed:
		return t, refusal.Code
	case refusal.Code == errcode.LeaderNotAvailable: // the catalog is out of date
		return t, errcode.CoordinatorLoadInProgress
	}
	return t, errcode.UnknownTopicOrPartition
}

func (c *conn) addOffsetsToTxn(ctx context.Context, r *kmsg.AddOffsetsToTxnRequest) kmsg.Response {
	out := kmsg.NewPtrAddOffsetsToTxnResponse()
	shard, name, code := c.transactionCoordinator(ctx, r.TransactionalID)
	if _, refusal := c.user.groupName(r.Group, token.Subscribe); refusal != nil {
		code = cmp.Or(code, refusal.Code)
	}
	if code == errcode.None {
		code = shard.Add(ctx, name, c.transactionRequest(r.ProducerID, r.ProducerEpoch), []txn.Participant{{Group: r.Group}})
	}
	out.ErrorCode = c.transactionCode(code, r.Version >= 2)
	return out
}

func (c *conn) endTxn(ctx context.Context, r *kmsg.EndTxnRequest) kmsg.Response {
	out := kmsg.NewPtrEndTxnResponse()
	shard, name, code := c.transactionCoordinator(ctx, r.TransactionalID)
	if code == errcode.None {
		code = shard.End(ctx, name, c.transactionRequest(r.ProducerID, r.ProducerEpoch), r.Commit)
	}
	out.ErrorCode = c.transactionCode(code, r.Version >= 2)
	return out
}

// txnOffsetCommit adds offsets to a transaction. Clients send it to the group's coordinator.
func (c *conn) txnOffsetCommit(ctx context.Context, r *kmsg.TxnOffsetCommitRequest) kmsg.Response {
	out := kmsg.NewPtrTxnOffsetCommitResponse()
	shard, name, groupCode := c.coordinator(ctx, r.Group, token.Subscribe)
	if _, refusal := c.user.transactionalName(r.TransactionalID); refusal != nil {
		groupCode = refusal.Code
	}
	offsets := newOffsets()
	for _, asked := range r.Topics {
		t, topicCode := c.offsetsTopic(asked.Topic)
		results := kmsg.TxnOffsetCommitResponseTopic{Topic: asked.Topic}
		for _, p := range asked.Partitions {
			code := cmp.Or(groupCode, topicCode)
			if code == errcode.None {
				code = offsets.add(t, p.Partition, groupstore.Offset{Offset: p.Offset, Metadata: orEmpty(p.Metadata)}, p.LeaderEpoch)
			}
			results.Partitions = append(results.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
		}
		out.Topics = append(out.Topics, results)
	}
	if len(offsets.byPartition) == 0 {
		return out
	}
	who := group.Identity{ID: r.MemberID, InstanceID: orEmpty(r.InstanceID), Generation: r.Generation}
	code := shard.CommitInTransaction(ctx, name, c.transactionRequest(r.ProducerID, r.ProducerEpoch), who, offsets.byPartition)
	code = c.transactionCode(code, false)
	for _, t := range out.Topics {
		for i := range t.Partitions {
			t.Partitions[i].ErrorCode = cmp.Or(t.Partitions[i].ErrorCode, code)
		}
	}
	return out
}
