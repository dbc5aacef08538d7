// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/cluster/internal/txnhistory"
)

// transactionTimeout bounds a transaction in its client and in the coordinator.
const transactionTimeout = 20 * time.Second

// errAbandoned ends a client in the middle of a transaction, which its successor must abort.
var errAbandoned = errors.New("the transaction was left open on purpose")

// processor is a transactional id that one client after another uses, as a member of a pipeline.
type processor struct {
	*Transactions
	pipeline *pipeline
	id       string
	rng      *rand.Rand
}

func (p *processor) run() {
	for p.ctx.Err() == nil {
		if err := p.runClient(); err != nil {
			p.violate("processor %s: %w", p.id, err)
			return
		}
	}
}

func (p *processor) options() []kgo.Opt {
	opts := append(p.input.options(),
		kgo.TransactionalID(p.id), kgo.TransactionTimeout(transactionTimeout), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1),
		kgo.ProduceRequestTimeout(5*time.Second), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ConsumeTopics(p.input.Log), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumerGroup(p.pipeline.group), kgo.Balancers(kgo.RangeBalancer()),
		kgo.SessionTimeout(6*time.Second), kgo.RebalanceTimeout(6*time.Second), kgo.HeartbeatInterval(time.Second))
	if p.pipeline.assigned { // see consumerOptions
		opts = append(opts, kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer()), kgo.MetadataMaxAge(2*time.Second))
	}
	return opts
}

// runClient runs one client until a transaction fails, as an application would. The error is a violation.
func (p *processor) runClient() error {
	session, err := kgo.NewGroupTransactSession(p.options()...)
	if err != nil {
		return err
	}
	defer session.Close()
	// This fences the predecessor. Its pending offsets would otherwise stall the group until they time out.
	if _, _, err := session.Client().ProducerID(p.ctx); err != nil {
		time.Sleep(kafkaBackoff)
		return nil // the successor tries again
	}
	for p.ctx.Err() == nil {
		time.Sleep(p.Pause)
		inputs := session.PollFetches(p.ctx).Records()
		if len(inputs) == 0 {
			continue
		}
		began := p.starting()
		err := p.transact(session, inputs)
		p.ended(began, err)
		if err != nil {
			return nil // the successor starts at the group's offsets
		}
	}
	return nil
}

// transact writes the outputs of some inputs. It aborts some transactions, and abandons a few.
func (p *processor) transact(session *kgo.GroupTransactSession, inputs []*kgo.Record) error {
	ctx, cancel := context.WithTimeout(p.ctx, transactionTimeout)
	defer cancel()
	if err := session.Begin(); err != nil {
		return err
	}
	number := p.history.Begin()
	// The records are staged before the transaction ends, so that an abort has something to hide.
	var produced kgo.FirstErrPromise
	for _, r := range p.transform(number, inputs) {
		session.Produce(ctx, r, produced.Promise())
	}
	// Unlike ProduceSync, Flush returns at the deadline even if a request is in flight.
	if err := session.Client().Flush(ctx); err != nil {
		return err
	}
	if err := produced.Err(); err != nil {
		return err
	}
	switch choice := p.rng.IntN(100); {
	case choice < 2:
		return errAbandoned
	case choice < 20:
		_, err := session.End(ctx, kgo.TryAbort)
		return err
	}
	p.history.SetOutcome(number, txnhistory.Unknown)
	committed, err := session.End(ctx, kgo.TryCommit)
	switch {
	case committed:
		p.history.SetOutcome(number, txnhistory.Committed)
		p.pipeline.commits.Add(1)
	case err == nil: // the group has rebalanced
		p.history.SetOutcome(number, txnhistory.Aborted)
	}
	return err
}

// transform returns a record for each input and output topic.
func (p *processor) transform(number int, inputs []*kgo.Record) (outputs []*kgo.Record) {
	for _, r := range inputs {
		input := p.pipeline.inputOf(r)
		for i, out := range p.outputs {
			value := fmt.Sprintf("<%s/%d/%d>", input, number, i)
			p.history.Write(number, input, value)
			outputs = append(outputs, &kgo.Record{Topic: out.Log, Value: []byte(value + strings.Repeat(padding, 100))})
		}
	}
	return outputs
}
