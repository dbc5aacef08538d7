// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
)

var transactionMiB = flag.Int("transaction-mib", 48, "size of the transaction in TestLargeTransactionCommitsAcrossAFailover")

// outcome is what a producer knows about one of its transactions.
type outcome uint8

const (
	neverCommitted outcome = iota
	inDoubt
	acknowledged
)

// transactor commits and aborts transactions with one record in each partition of the topic "t". After
// any error it starts a new client, as applications do.
type transactor struct {
	*server
	name     string
	outcomes []outcome
	commits  atomic.Int64
}

func (x *transactor) run(ctx context.Context) {
	for ctx.Err() == nil {
		c, err := kgo.NewClient(
			kgo.SeedBrokers(x.seeds...), kgo.TransactionalID(x.name), kgo.TransactionTimeout(time.Hour), kgo.DefaultProduceTopic("t"),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.MetadataMinAge(50*time.Millisecond),
			kgo.RequestTimeoutOverhead(2*time.Second), kgo.ProduceRequestTimeout(2*time.Second), kgo.DialTimeout(2*time.Second),
			kgo.MetadataMaxAge(500*time.Millisecond), // franz-go leaves a coordinator only once that is missing from the brokers
		)
		if err != nil {
			x.tb.Error(err)
			return
		}
		for err == nil {
			err = x.transact(ctx, c)
		}
		x.tb.Logf("%s: %v", x.name, err)
		c.Close()
	}
}

func (x *transactor) transact(ctx context.Context, c *kgo.Client) error {
	// franz-go does not give up a produce that is in flight, except by closing.
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	defer context.AfterFunc(ctx, c.Close)()
	if err := c.BeginTransaction(); err != nil {
		return err
	}
	number := len(x.outcomes)
	x.outcomes = append(x.outcomes, neverCommitted)
	var records []*kgo.Record
	for p := range int32(partitions) {
		records = append(records, &kgo.Record{Partition: p, Value: fmt.Append(nil, x.name, " ", number)})
	}
	if err := c.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	if number%5 == 4 {
		return c.EndTransaction(ctx, kgo.TryAbort)
	}
	x.outcomes[number] = inDoubt
	if err := c.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return err
	}
	x.outcomes[number] = acknowledged
	x.commits.Add(1)
	return nil
}

// judge compares the outcomes with how often a reader has seen each value.
func (x *transactor) judge(reader string, seen map[string]int) {
	for number, known := range x.outcomes {
		n := seen[fmt.Sprint(x.name, " ", number)]
		if (n != 0 && n != partitions) || (n == 0 && known == acknowledged) || (n > 0 && known == neverCommitted) {
			x.tb.Errorf("%s sees %d records of transaction %d of %s, whose outcome is %d", reader, n, number, x.name, known)
		}
	}
}

func TestTransactionsSurviveKilledAndFrozenBrokers(t *testing.T) {
	t.Parallel()
	s, c := startGroupCluster(t, local.Embedded)
	s.createTopic("t", partitions)
	live, err := s.connect().Subscribe(t.Context(), "t", client.FromEarliest())
	must(t, err)
	defer live.Close()

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	var all []*transactor
	for i := range 4 {
		x := &transactor{server: s, name: fmt.Sprint("writer-", i)}
		all = append(all, x)
		running.Go(func() { x.run(ctx) })
	}
	advance := func() {
		t.Helper()
		for _, x := range all {
			target := x.commits.Load() + 3
			eventually(t, x.name+" commits", func() bool { return x.commits.Load() >= target })
		}
	}
	advance()
	s.awaitGroupShards(local.Online)
	brokers := c.Brokers()
	c.Kill(brokers[0])
	advance()
	c.Start(brokers[0])
	c.Await("t", local.Online)
	s.awaitGroupShards(local.Online)
	c.Freeze(brokers[1])
	advance()
	c.Resume(brokers[1])
	c.Await("t", local.Online)
	s.awaitGroupShards(local.Online)
	c.Kill(c.ControlPlanes()...) // only the first transaction needs it
	c.Kill(brokers[2])
	advance()
	c.Start(append(c.ControlPlanes(), brokers[2])...)
	stop()
	running.Wait()

	for _, x := range all { // a new producer ends what its predecessor has left
		eventually(t, "the id is initialized", func() bool {
			_, _, err := s.franz(kgo.TransactionalID(x.name)).ProducerID(within(t))
			return err == nil
		})
	}
	stored := s.stored("t")
	seen := map[string]map[string]int{"a late native reader": {}, "a live native reader": {}, "a Kafka consumer": {}}
	for _, r := range stored {
		seen["a late native reader"][string(r.Value)]++
	}
	for _, r := range s.fetch("t", len(stored)) {
		seen["a Kafka consumer"][string(r.Value)]++
	}
	left := len(stored)
	for r, err := range live.Records(within(t)) {
		must(t, err)
		seen["a live native reader"][string(r.Value)]++
		if left--; left == 0 {
			break
		}
	}
	for reader, counts := range seen {
		for _, x := range all {
			x.judge(reader, counts)
		}
	}
}

func TestLargeTransactionCommitsAcrossAFailover(t *testing.T) {
	t.Parallel()
	s, c := startGroupCluster(t, local.Embedded)
	s.createTopic("t", 1, "segment.bytes", strconv.Itoa(16<<20))
	const recordBytes = 64 << 10
	const perMiB = 5 * time.Second // at 10 Mbit/s, the default size takes about six minutes
	records := int64(*transactionMiB) << 20 / recordBytes
	ctx, cancel := context.WithTimeout(t.Context(), 4*patience+time.Duration(*transactionMiB)*perMiB)
	defer cancel()
	p := s.franz(kgo.TransactionalID("large"), kgo.TransactionTimeout(time.Hour), kgo.DefaultProduceTopic("t"),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedBytes(16<<20), kgo.RetryTimeout(patience))
	must(t, p.BeginTransaction())
	first := kgo.AbortingFirstErrPromise(p)
	for i := range records {
		p.Produce(ctx, &kgo.Record{Key: fmt.Append(nil, i), Value: make([]byte, recordBytes)}, first.Promise())
	}
	must(t, first.Err())

	// The leader is killed as soon as a reader has the first released record.
	sub, err := s.connect().Subscribe(ctx, "t", client.FromEarliest())
	must(t, err)
	defer sub.Close()
	leader := c.Leader("t", 0)
	committed := make(chan error, 1)
	go func() { committed <- commitPatiently(ctx, p, "large") }()
	var next int64
	for r, err := range sub.Records(ctx) {
		must(t, err)
		if string(r.Key) != fmt.Sprint(next) {
			t.Fatalf("record %s is at offset %d", r.Key, next)
		}
		if next == 0 {
			c.Kill(leader)
		}
		if next++; next == records {
			break
		}
	}
	must(t, <-committed)
	if end := endOffset(t, s.group(""), "t"); end != records {
		t.Errorf("the topic ends at %d after %d records", end, records)
	}
	for _, broker := range slices.DeleteFunc(c.Brokers(), func(b string) bool { return b == leader }) {
		if peak, known := peakMiB(c, broker); known {
			t.Logf("%s has used %d MiB for a transaction of %d MiB", broker, peak, *transactionMiB)
			if peak > 512 && !process.RaceDetector() {
				t.Errorf("%s has used %d MiB", broker, peak)
			}
		}
	}
}

// commitPatiently repeats the commit until it has a result. franz-go gives up if it cannot reach the
// coordinator that it knows.
func commitPatiently(ctx context.Context, p *kgo.Client, name string) error {
	id, epoch, err := p.ProducerID(ctx)
	if err != nil {
		return err
	}
	for ctx.Err() == nil {
		r, err := (&kmsg.EndTxnRequest{TransactionalID: name, ProducerID: id, ProducerEpoch: epoch, Commit: true}).RequestWith(ctx, p)
		if err == nil && r.ErrorCode != kerr.ConcurrentTransactions.Code && !kerr.IsRetriable(kerr.ErrorForCode(r.ErrorCode)) {
			return kerr.ErrorForCode(r.ErrorCode)
		}
	}
	return ctx.Err()
}

func endOffset(t *testing.T, g *groupClient, topic string) (end int64) {
	t.Helper()
	r := endRequest(topic, uncommitted)
	eventually(t, "the end is listed", func() bool {
		p := ask[*kmsg.ListOffsetsResponse](g, r).Topics[0].Partitions[0]
		end = p.Offset
		return p.ErrorCode == 0
	})
	return end
}

// peakMiB returns the most memory that a process has had resident, if the system reports that.
func peakMiB(c *cluster.Cluster, name string) (mib int, known bool) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.Process(name).PID))
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	var kib int
	_, err := fmt.Sscan(rest, &kib)
	return kib >> 10, err == nil
}
