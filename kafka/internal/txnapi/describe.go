// SPDX-License-Identifier: Apache-2.0

package txnapi

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/memory"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/txn"
	"margay.dev/kafka/internal/user"
	"margay.dev/wire"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// This file holds the requests that describe transactions. Flink's POOLING strategy depends on them.

// isTransactionState reports whether Kafka has a state of that name. No id is ever in the last two.
func isTransactionState(name string) bool {
	known := []txn.State{txn.Empty, txn.Ongoing, txn.Committing, txn.Aborting, txn.Committed, txn.Aborted, "Dead", "PrepareEpochFence"}
	return slices.Contains(known, txn.State(name))
}

// ListTransactions lists the ids that this broker coordinates. Clients ask every broker.
func (h *Handler) ListTransactions(ctx context.Context, r *kmsg.ListTransactionsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, protocol.RequestTimeout)
	defer cancel()
	out := kmsg.NewPtrListTransactionsResponse()
	states := protocol.Distinct(r.StateFilters)
	out.UnknownStateFilters = slices.DeleteFunc(slices.Clone(states), isTransactionState)
	if !h.User.MayUseTransactions(token.Manage) {
		return out
	}
	slices.Sort(states)
	slices.Sort(r.ProducerIDFilters)
	list := transactionList{budget: h.Budget}
	mayUse := h.User.TransactionalIDs(token.Manage)
	visit := func(t groupstore.Transactional) {
		if !mayUse(t.Name.Group) {
			return
		}
		state, transaction := string(t.Record.State()), &t.Record.Transaction
		_, hasState := slices.BinarySearch(states, state)
		_, hasProducer := slices.BinarySearch(r.ProducerIDFilters, t.Record.Producer)
		isOlder := transaction.Unfinished() && time.Since(transaction.Started).Milliseconds() > r.DurationFilterMillis
		if (hasState || len(states) == 0) && (hasProducer || len(r.ProducerIDFilters) == 0) && (isOlder || r.DurationFilterMillis < 0) {
			list.add(kmsg.ListTransactionsResponseTransactionState{
				TransactionalID: t.Name.Group, ProducerID: t.Record.Producer, TransactionState: state,
			})
		}
		if list.refusal != nil {
			cancel() // ends the scan
		}
	}
	for i := range uint32(control.KafkaGroupsShards) {
		led, code := h.Groups.Led(ctx, i)
		if code == errcode.None && led.Store.EachTransactional(ctx, i, h.User.Tenant, h.User.Namespace, visit) != nil {
			code = errcode.CoordinatorLoadInProgress
		}
		if list.refusal != nil { // the response has no field for the reason
			h.Report("ListTransactions was refused", "client", h.User.ClientID, "cause", list.refusal)
			code = list.refusal.Code
		}
		if code != errcode.None && code != errcode.NotCoordinator {
			out.ErrorCode = code
			return out
		}
	}
	out.TransactionStates = list.states
	return out
}

const (
	// maxListBytes limits the memory of one ListTransactions, which holds about 140,000 ids of 40 bytes.
	maxListBytes = 32 << 20
	// smallListBytes is the part that needs no budget, so that short lists never fail.
	smallListBytes = 64 << 10
	// listedIDBytes is the memory of an entry and its encoding, apart from the id.
	listedIDBytes = 160
)

// transactionList collects the ids of a response, and charges their memory to its request.
type transactionList struct {
	budget  *memory.Budget
	states  []kmsg.ListTransactionsResponseTransactionState
	bytes   int
	refusal *errcode.Error // why the list is incomplete
}

func (l *transactionList) add(s kmsg.ListTransactionsResponseTransactionState) {
	size := listedIDBytes + 2*len(s.TransactionalID)
	l.bytes += size
	switch {
	case l.refusal != nil:
	case l.bytes > maxListBytes:
		l.refusal = errcode.New(errcode.PolicyViolation, "the response is too large: filter by state, producer id or duration")
	case l.bytes > smallListBytes && !l.budget.Borrow(size):
		l.refusal = errcode.New(errcode.CoordinatorLoadInProgress, "the memory for pending Kafka requests is exhausted")
	default:
		l.states = append(l.states, s)
	}
}

// DescribeTransactions returns the stored state of transactional ids.
func (h *Handler) DescribeTransactions(ctx context.Context, r *kmsg.DescribeTransactionsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, protocol.RequestTimeout)
	defer cancel()
	out := kmsg.NewPtrDescribeTransactionsResponse()
	for _, id := range protocol.Distinct(r.TransactionalIDs) {
		state := kmsg.DescribeTransactionsResponseTransactionState{TransactionalID: id, StartTimestamp: -1, ProducerID: -1, ProducerEpoch: -1}
		var record *txn.Record
		record, state.ErrorCode = h.readTransactional(ctx, id)
		if record != nil {
			state.State, state.TimeoutMillis = string(record.State()), int32(record.Timeout.Milliseconds())
			state.ProducerID, state.ProducerEpoch = record.Producer, record.Epoch
			state.Topics = h.transactionTopics(record.Transaction.Participants)
			if record.State() != txn.Empty {
				state.StartTimestamp = record.Transaction.Started.UnixMilli()
			}
		}
		out.TransactionStates = append(out.TransactionStates, state)
	}
	return out
}

func (h *Handler) readTransactional(ctx context.Context, id string) (*txn.Record, int16) {
	n, refusal := h.User.TransactionalName(id, token.Manage)
	if refusal != nil {
		return nil, refusal.Code
	}
	led, code := h.Groups.Led(ctx, n.Shard())
	if code != errcode.None {
		return nil, code
	}
	stored, err := led.Store.Transactional(ctx, n)
	switch {
	case err != nil:
		return nil, errcode.CoordinatorLoadInProgress
	case stored.Record == nil:
		return nil, errcode.TransactionalIDNotFound
	}
	return stored.Record, errcode.None
}

// transactionTopics lists the partitions of a transaction in the topics that the user can see.
func (h *Handler) transactionTopics(participants []txn.Participant) (topics []kmsg.DescribeTransactionsResponseTransactionStateTopic) {
	index := map[string]int{}
	for _, p := range participants {
		if p.Group != "" || h.User.Authorize(p.Topic, user.TopicActions()...) != nil {
			continue
		}
		i, listed := index[p.Topic]
		if !listed {
			i, index[p.Topic] = len(topics), len(topics)
			topics = append(topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: p.Topic})
		}
		topics[i].Partitions = append(topics[i].Partitions, int32(p.Shard))
	}
	return topics
}

// maxDescribedProducers bounds the producers in one response. A short request could otherwise ask for
// gigabytes.
const maxDescribedProducers = 1 << 20

// DescribeProducers lists the producers that partitions remember.
func (h *Handler) DescribeProducers(ctx context.Context, r *kmsg.DescribeProducersRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, protocol.RequestTimeout)
	defer cancel()
	out := kmsg.NewPtrDescribeProducersResponse()
	described := 0
	for _, asked := range r.Topics {
		t, lookup := h.User.Topic(asked.Topic, token.Subscribe, token.Manage)
		// A publisher that knows another producer's id can fence it, or make its records count as duplicates.
		if lookup == nil && !h.User.AllowsWholeTopic(t, token.Subscribe, token.Manage) {
			lookup = errcode.New(errcode.TopicAuthorizationFailed, "the API key grants subscribe only for some keys of %s", t.FullName())
		}
		results := kmsg.DescribeProducersResponseTopic{Topic: asked.Topic}
		for _, partition := range protocol.Distinct(asked.Partitions) {
			result := kmsg.DescribeProducersResponseTopicPartition{Partition: partition}
			refusal := h.Catalog.CheckLeader(t, lookup, partition)
			if refusal == nil && described >= maxDescribedProducers {
				refusal = errcode.New(errcode.PolicyViolation, "the response is too large: ask for fewer partitions")
			}
			if refusal == nil {
				result.ActiveProducers, refusal = h.activeProducers(ctx, control.ShardRef{Log: t.ID, Shard: uint32(partition)})
			}
			described += len(result.ActiveProducers)
			result.ErrorCode, result.ErrorMessage = refusal.Fields()
			results.Partitions = append(results.Partitions, result)
		}
		out.Topics = append(out.Topics, results)
	}
	return out
}

func (h *Handler) activeProducers(ctx context.Context, shard control.ShardRef) (all []kmsg.DescribeProducersResponseTopicPartitionActiveProducer, _ *errcode.Error) {
	producers, err := h.Producers(ctx, shard)
	var bounds wire.OffsetsOk
	if err == nil {
		bounds, err = h.User.Link.Offsets(ctx, shard.Log, shard.Shard)
	}
	if err != nil {
		return nil, protocol.PartitionError(err)
	}
	for _, p := range producers {
		active := kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
			ProducerID: p.ID, ProducerEpoch: int32(p.Epoch), LastSequence: -1, LastTimestamp: p.LastActive.UnixMilli(),
			CoordinatorEpoch: -1, CurrentTxnStartOffset: -1,
		}
		if p.Records > 0 {
			active.LastSequence = int32((p.Records - 1) % protocol.SequenceSpace)
		}
		if p.StagedRecords > 0 { // they have no offsets yet, and will get none below this
			active.CurrentTxnStartOffset = int64(bounds.Latest)
		}
		all = append(all, active)
	}
	return all, nil
}
