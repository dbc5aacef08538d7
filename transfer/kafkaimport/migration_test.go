// SPDX-License-Identifier: Apache-2.0

package kafkaimport_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/transfer/kafkaimport"
	"margay.dev/transfer/kafkaimport/remote"
)

var seeds = flag.Int("seeds", 2, "runs of TestMigrationUnderKills")

// application writes three topics, of which a group reads two. It notes what it has written and read.
type application struct {
	*rig
	rng         *rand.Rand
	plain, txn  *kgo.Client
	partitions  int // number of partitions of orders
	serial      int
	written     map[remote.Partition][]string // committed records, in order
	consumed    map[remote.Partition][]string
	state       map[string]string // the live keys of the compacted topic
	lastInState int64
	importer    process
	operator    *operator
}

func describe(r *kgo.Record) string {
	return fmt.Sprintf("%d:%s=%s@%d%q", r.Offset, r.Key, r.Value, r.Timestamp.UnixMilli(), r.Headers)
}

func partitionOf(r *kgo.Record) remote.Partition {
	return remote.Partition{Topic: r.Topic, Index: r.Partition}
}

func (a *application) records(topic string, partitions int) []*kgo.Record {
	all := make([]*kgo.Record, 1+a.rng.IntN(8))
	for i := range all {
		a.serial++
		all[i] = &kgo.Record{
			Topic: topic, Partition: a.rng.Int32N(int32(partitions)), Key: fmt.Append(nil, "k", a.rng.IntN(6)), Value: fmt.Append(nil, "v", a.serial),
			Timestamp: time.UnixMilli(time.Now().UnixMilli() - a.rng.Int64N(3600e3)), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("x")}}[:a.rng.IntN(2)],
		}
	}
	return all
}

func (a *application) note(all []*kgo.Record) {
	for _, r := range all {
		a.written[partitionOf(r)] = append(a.written[partitionOf(r)], describe(r))
	}
}

// work writes to each topic once.
func (a *application) work() {
	ctx := a.t.Context()
	orders := a.records("orders", a.partitions)
	noError(a.t, a.plain.ProduceSync(ctx, orders...).FirstErr())
	a.note(orders)

	for range 2 {
		payments, commit := a.records("payments", 2), a.rng.IntN(3) > 0
		noError(a.t, a.txn.BeginTransaction())
		noError(a.t, a.txn.ProduceSync(ctx, payments...).FirstErr())
		time.Sleep(time.Duration(a.rng.IntN(200)) * time.Millisecond)
		noError(a.t, a.txn.EndTransaction(ctx, kgo.TransactionEndTry(commit)))
		if commit {
			a.note(payments)
		}
	}

	for _, r := range a.records("state", 1) {
		r.Timestamp, a.state[string(r.Key)] = time.Time{}, string(r.Value)
		if a.rng.IntN(4) == 0 {
			r.Value = nil
			delete(a.state, string(r.Key))
		}
		noError(a.t, a.plain.ProduceSync(ctx, r).FirstErr())
		a.lastInState = r.Offset
	}
	if a.rng.IntN(3) == 0 {
		a.fake.Compact()
	}
}

func (a *application) backlog() (n int) {
	for p, all := range a.written {
		n += len(all) - len(a.consumed[p])
	}
	return n
}

// consume lets a member of the group read n records, commit and leave.
func (a *application) consume(s side, n int) {
	c := s.client(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders", "payments"), kgo.DisableAutoCommit())
	defer c.Close()
	ctx, cancel := context.WithTimeout(a.t.Context(), time.Minute)
	defer cancel()
	for n > 0 {
		fetches := c.PollRecords(ctx, n)
		if err := fetches.Err(); err != nil {
			a.t.Fatalf("%d records are missing: %v\nconsumed %v\nwritten  %v", n, err, a.consumed, a.written)
		}
		for _, r := range fetches.Records() {
			a.consumed[partitionOf(r)] = append(a.consumed[partitionOf(r)], describe(r))
			n--
		}
		noError(a.t, c.CommitUncommittedOffsets(ctx))
	}
}

// fault causes one fault. It returns the function that ends it.
func (a *application) fault(kind int) (end func()) {
	time.Sleep(time.Duration(a.rng.IntN(30_000)) * time.Microsecond) // into the middle of a request
	switch kind {
	case 0:
		noError(a.t, a.importer.kill())
		return func() { a.importer = a.start("*") }
	case 1:
		broker := a.brokers[fmt.Sprint("b", 1+a.rng.IntN(3))]
		broker.PowerCut(a.rng)
		return broker.Boot
	default: // as the importer sees a source's broker die
		a.importer.cut(false)
		a.fake.ShufflePartitionLeaders()
		return func() {}
	}
}

// underKills repeats a command until it succeeds, as an operator would. The first attempt is killed, and a
// broker dies during the second.
func (a *application) underKills(command func(context.Context, *kafkaimport.Importer) (problem any, done bool)) {
	killed, cancel := context.WithTimeout(a.t.Context(), time.Duration(a.rng.IntN(3000))*time.Millisecond)
	defer cancel()
	im := a.rig.importer()
	command(killed, im)
	failure := make(chan any, 1)
	go func() {
		var problem any
		for range 3 {
			var done bool
			if problem, done = command(a.t.Context(), im); done {
				problem = nil
				break
			}
			a.t.Logf("repeating the command after %v", problem)
			time.Sleep(5 * time.Second)
		}
		failure <- problem
	}()
	time.Sleep(time.Duration(a.rng.IntN(5000)) * time.Millisecond)
	end := a.fault(1)
	time.Sleep(2 * time.Second)
	end()
	if problem := <-failure; problem != nil {
		a.t.Fatal(problem)
	}
}

// An application moves in while the importer and the brokers of both sides are killed. Its group reads every
// committed record exactly once, at the source's offset. Meanwhile the source throttles fetches, and an [operator]
// moves other topics in with commands in any order.
func TestMigrationUnderKills(t *testing.T) {
	for seed := range uint64(*seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { simulate(t, seed, 3, testMigrationUnderKills) })
	}
}

func testMigrationUnderKills(r *rig) {
	t := r.t
	noError(t, r.fake.CreateTopic("orders", 2, map[string]string{"retention.ms": "300000000000"}))
	noError(t, r.fake.CreateTopic("payments", 2, nil))
	noError(t, r.fake.CreateTopic("state", 1, map[string]string{"cleanup.policy": "compact"}))
	r.source.produce("orders", "a", "b", "c")
	noError(t, r.fake.DeleteRecords("orders", 0, 3))
	a := &application{
		rig: r, rng: r.b.Rand("application"), partitions: 2, plain: r.source.client(), txn: r.source.client(kgo.TransactionalID("payments")),
		written: map[remote.Partition][]string{}, consumed: map[remote.Partition][]string{}, state: map[string]string{},
	}
	for range 4 {
		a.work()
	}
	a.operator = newOperator(a)
	a.importer = r.start("*")
	r.awaitEnd("orders", r.source.end("orders", 0))
	a.operator.awaitCopies()
	for round, kind := range a.rng.Perm(6) {
		a.work()
		end := a.fault(kind % 3)
		if round == 3 {
			a.partitions++
			r.source.grow("orders", 3)
			a.plain = r.source.client()
		}
		a.work()
		a.consume(r.source, a.backlog()/2)
		end()
		a.operator.act(4)
	}
	a.work()

	a.underKills(func(ctx context.Context, im *kafkaimport.Importer) (any, bool) {
		moved, err := im.Move(ctx, only("billing"), false)
		return fmt.Sprint(moved, err), err == nil && moved[0].Problem == ""
	})
	a.work() // the producers have not moved yet
	a.consume(r.target, a.backlog()/2)
	a.operator.groups = append(a.operator.groups, "billing", "*") // repeating its move must not take it back
	a.operator.act(6)
	topics := only("orders", "payments", "state")
	end := a.fault(0)
	a.work()
	end()
	eventually(t, "the copies to catch up", func() bool {
		status := got(r.importer().Status(t.Context(), topics))(t)
		return !slices.ContainsFunc(status.Topics, func(s kafkaimport.TopicStatus) bool { return s.Lag > 0 || s.Problem != "" })
	})
	for _, v := range got(r.importer().Verify(t.Context(), topics, new(atomic.Int64)))(t) {
		if v.Problem != "" || v.Records == 0 {
			t.Errorf("verify: %+v", v)
		}
	}
	same(t, r.target.config("orders", "retention.ms"), "-1")

	time.Sleep(5 * time.Second) // the new importer reports a cut-over only of a topic that it has followed
	a.underKills(func(ctx context.Context, im *kafkaimport.Importer) (any, bool) {
		finished, err := im.Finish(ctx, topics)
		return fmt.Sprint(finished, err), err == nil && !slices.ContainsFunc(finished, func(f kafkaimport.Finished) bool { return f.Problem != "" })
	})
	same(t, r.target.config("orders", "retention.ms"), "300000000000")
	same(t, r.target.start("orders", 0), 3)
	a.operator.act(6)
	a.operator.checkPromise()
	a.checkCutOver()
}

func (a *application) checkCutOver() {
	producer := a.target.client()
	for p := range a.written {
		next := &kgo.Record{Topic: p.Topic, Partition: p.Index, Value: []byte("in Margay"), Timestamp: time.UnixMilli(1)}
		noError(a.t, producer.ProduceSync(a.t.Context(), next).FirstErr())
		same(a.t, next.Offset, a.source.end(p.Topic, p.Index))
		a.note([]*kgo.Record{next})
	}
	a.consume(a.target, a.backlog())
	same(a.t, len(a.written), 5)
	for p, want := range a.written {
		same(a.t, a.consumed[p], want)
	}
	state := map[string]string{}
	for _, r := range a.target.read("state", 0, a.lastInState) {
		if state[string(r.Key)] = string(r.Value); r.Value == nil {
			delete(state, string(r.Key))
		}
	}
	same(a.t, state, a.state)
	for _, topic := range []string{"orders", "payments", "state"} {
		if a.reported(topic+": stopped:") || a.reported(topic+": a producer still writes") {
			a.t.Errorf("%s was reported as stopped, or as written to", topic)
		}
	}
	a.awaitReport("orders: cut over")
	a.source.produce("orders", "late")
	a.awaitReport("orders: a producer still writes to the source")
}
