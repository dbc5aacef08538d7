// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A loop is one client's application that reads a topic in a group, and writes each record to the same
// partition of TOPIC-out. The topic's name is also the group's name and the transactional id.
//
// Each transaction holds up to [perTransaction] records and their offsets. Every third is aborted, once the
// brokers have its records. An output is the input followed by ":commit" or ":abort", whichever is intended.
//
// A loop reports "OUTCOME RECORDS MICROSECONDS" after each transaction, and "error TEXT" if it recovers from
// an error. It returns if ctx ends or if its client cannot continue. A script finds its arguments in
// KAFKA_BROKERS and KAFKA_TOPIC, and prints its reports.
type loop func(ctx context.Context, brokers []string, topic string, report func(string)) error

const (
	perTransaction = 5
	// loopSession is short, because a restarted loop waits until its predecessor's session has ended.
	loopSession   = 6 * time.Second
	loopFetchWait = 100 * time.Millisecond
)

// loops returns the loop of each client. Those in other languages need install-clients.sh.
func loops(t *testing.T) map[string]loop {
	t.Helper()
	all := map[string]loop{"franz-go": franzLoop, "sarama": saramaLoop}
	if dir := os.Getenv(clientsVariable); dir != "" {
		all["kafkajs"] = scriptLoop(dir, "node", "testdata/loop.cjs")
		all["librdkafka"] = scriptLoop(dir, filepath.Join(dir, "python/bin/python"), "testdata/loop.py")
		all["java"] = scriptLoop(dir, "java", "-XX:TieredStopAtLevel=1", "-cp", javaClassPath(t, dir), "testdata/Loop.java")
	}
	return all
}

func scriptLoop(dir string, argv ...string) loop {
	return func(ctx context.Context, brokers []string, topic string, report func(string)) error {
		cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
		cmd.Env = scriptEnvironment(dir, brokers, topic)
		var stderr bytes.Buffer
		cmd.Stderr = &stderr
		out, err := cmd.StdoutPipe()
		if err != nil {
			return err
		}
		if err := cmd.Start(); err != nil {
			return err
		}
		for lines := bufio.NewScanner(out); lines.Scan(); {
			report(lines.Text())
		}
		err = cmd.Wait()
		return errors.Join(err, fmt.Errorf("standard error ends with: %s", stderr.Bytes()[max(0, stderr.Len()-2000):]))
	}
}

// outcomeOf returns how a loop ends its nth transaction, counted from 1.
func outcomeOf(n int) string {
	if n%3 == 0 {
		return "abort"
	}
	return "commit"
}

func transactionReport(outcome string, records int, began time.Time) string {
	return fmt.Sprint(outcome, " ", records, " ", time.Since(began).Microseconds())
}

func franzLoop(ctx context.Context, brokers []string, topic string, report func(string)) error {
	session, err := kgo.NewGroupTransactSession(
		kgo.WithContext(ctx), kgo.SeedBrokers(brokers...), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.TransactionalID(topic), kgo.DefaultProduceTopic(topic+"-out"), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.SessionTimeout(loopSession), kgo.HeartbeatInterval(time.Second), kgo.FetchMaxWait(loopFetchWait),
	)
	if err != nil {
		return err
	}
	defer session.Close()
	// This aborts the predecessor's transaction, whose offsets would stall the group until it times out.
	if _, _, err := session.Client().ProducerID(ctx); err != nil {
		return err
	}
	for n := 0; ; {
		fetches := session.PollRecords(ctx, perTransaction)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		fetches.EachError(func(_ string, _ int32, err error) { report(fmt.Sprint("error ", err)) })
		if fetches.NumRecords() == 0 {
			continue
		}
		n++
		outcome, began := outcomeOf(n), time.Now()
		if err := session.Begin(); err != nil {
			return err
		}
		var outputs []*kgo.Record
		for _, r := range fetches.Records() {
			outputs = append(outputs, &kgo.Record{Partition: r.Partition, Value: fmt.Appendf(nil, "%s:%s", r.Value, outcome)})
		}
		produceErr := session.ProduceSync(ctx, outputs...).FirstErr()
		// End sends the offsets before a commit, and rewinds the consumer after an abort.
		committed, err := session.End(ctx, kgo.TransactionEndTry(produceErr == nil && outcome == "commit"))
		switch {
		case err != nil:
			return err
		case produceErr != nil:
			report(fmt.Sprint("error ", produceErr))
		case !committed && outcome == "commit":
			report("error the session aborted instead of committing")
		default:
			report(transactionReport(outcome, len(outputs), began))
		}
	}
}

func saramaLoop(ctx context.Context, brokers []string, topic string, report func(string)) error {
	cfg := sarama.NewConfig()
	cfg.Version, cfg.Net.MaxOpenRequests = sarama.V3_6_0_0, 1
	cfg.Producer.Idempotent, cfg.Producer.RequiredAcks, cfg.Producer.Return.Successes = true, sarama.WaitForAll, true
	cfg.Producer.Transaction.ID, cfg.Producer.Partitioner = topic, sarama.NewManualPartitioner
	cfg.Consumer.IsolationLevel, cfg.Consumer.MaxWaitTime = sarama.ReadCommitted, loopFetchWait
	cfg.Consumer.Offsets.Initial, cfg.Consumer.Offsets.AutoCommit.Enable = sarama.OffsetOldest, false
	cfg.Consumer.Group.Session.Timeout, cfg.Consumer.Group.Heartbeat.Interval = loopSession, time.Second
	producer, err := sarama.NewSyncProducer(brokers, cfg)
	if err != nil {
		return err
	}
	defer producer.Close()
	group, err := sarama.NewConsumerGroup(brokers, topic, cfg)
	if err != nil {
		return err
	}
	defer group.Close()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	h := &saramaTransformer{producer: producer, report: report, fail: fail}
	for ctx.Err() == nil {
		if err := group.Consume(ctx, []string{topic}, h); err != nil {
			fail(err)
		}
	}
	return context.Cause(ctx)
}

// saramaTransformer handles a group's claims with one producer.
type saramaTransformer struct {
	report func(string)
	fail   context.CancelCauseFunc

	mu           sync.Mutex // held during a transaction
	producer     sarama.SyncProducer
	transactions int
}

func (*saramaTransformer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*saramaTransformer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (h *saramaTransformer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for first := range claim.Messages() {
		inputs := []*sarama.ConsumerMessage{first}
		for len(inputs) < perTransaction && len(claim.Messages()) > 0 {
			inputs = append(inputs, <-claim.Messages())
		}
		// A claim cannot be rewound, so the inputs of an aborted transaction are used again.
		for committed := false; !committed; {
			h.mu.Lock()
			if err := session.Context().Err(); err != nil {
				h.mu.Unlock()
				return err
			}
			var err error
			if committed, err = h.transact(session, inputs); err != nil {
				h.fail(err) // before another claim can use the producer
			}
			h.mu.Unlock()
		}
	}
	return nil
}

func (h *saramaTransformer) transact(session sarama.ConsumerGroupSession, inputs []*sarama.ConsumerMessage) (committed bool, err error) {
	h.transactions++
	outcome, began, last := outcomeOf(h.transactions), time.Now(), inputs[len(inputs)-1]
	var outputs []*sarama.ProducerMessage
	for _, m := range inputs {
		value := sarama.StringEncoder(string(m.Value) + ":" + outcome)
		outputs = append(outputs, &sarama.ProducerMessage{Topic: m.Topic + "-out", Partition: m.Partition, Value: value})
	}
	if err := h.producer.BeginTxn(); err != nil {
		return false, err
	}
	if err := h.producer.SendMessages(outputs); err != nil {
		return false, err
	}
	member := &sarama.ConsumerGroupMetadata{GroupID: last.Topic, GenerationID: session.GenerationID(), MemberID: session.MemberID()}
	if err := h.producer.AddMessageToTxnWithGroupMetadata(last, member, nil); err != nil {
		return false, err
	}
	end := h.producer.AbortTxn
	if outcome == "commit" {
		end = h.producer.CommitTxn
	}
	if err := end(); err != nil {
		return false, err
	}
	h.report(transactionReport(outcome, len(inputs), began))
	return outcome == "commit", nil
}
