// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

// backlog is the number of inputs that wait for a loop, so that it is always in a transaction or about to be.
const backlog = 12 * perTransaction

// pipeline runs a [loop], starts it again if it fails, and supplies its input.
type pipeline struct {
	*server
	name   string
	feeder *kgo.Client
	stop   func() // ends the loop and waits for it

	mu       sync.Mutex
	inputs   int  // the values from 0 on, spread over the partitions
	draining bool // set once no more inputs are added
	ended    []endedTransaction
	errors   int
}

type endedTransaction struct {
	outcome string
	took    time.Duration
}

// newPipeline creates the topics of a loop.
func (s *server) newPipeline(t *testing.T, name string) *pipeline {
	t.Helper()
	own := *s
	own.tb = t
	own.createTopic(name, partitions)
	own.createTopic(name+"-out", partitions)
	feeder := own.franz(kgo.DefaultProduceTopic(name), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1), kgo.AlwaysRetryEOF())
	return &pipeline{server: &own, name: name, feeder: feeder}
}

func (p *pipeline) start(run loop, brokers []string) {
	p.feed(backlog)
	ctx, cancel := context.WithCancel(p.tb.Context())
	var running sync.WaitGroup
	p.stop = func() {
		cancel()
		running.Wait()
	}
	p.tb.Cleanup(p.stop)
	running.Go(func() {
		for {
			err := run(ctx, brokers, p.name, p.report)
			if ctx.Err() != nil {
				return
			}
			p.report(fmt.Sprint("error that needs a new client: ", err))
			time.Sleep(200 * time.Millisecond) // limits the rate of restarts
		}
	})
}

func (p *pipeline) report(line string) {
	var outcome string
	var records int
	var micros int64
	_, err := fmt.Sscan(line, &outcome, &records, &micros)
	p.mu.Lock()
	if err == nil {
		p.ended = append(p.ended, endedTransaction{outcome, time.Duration(micros) * time.Microsecond})
	} else {
		p.tb.Logf("%s: %s", p.name, line)
		p.errors++
		records = perTransaction // the transaction may have committed
	}
	p.mu.Unlock()
	if outcome != "abort" {
		p.feed(records)
	}
}

func (p *pipeline) feed(records int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.draining {
		return
	}
	for range records {
		// A lost input shows as a missing output.
		p.feeder.Produce(p.tb.Context(), &kgo.Record{Partition: int32(p.inputs % partitions), Value: fmt.Append(nil, p.inputs)}, nil)
		p.inputs++
	}
}

func (p *pipeline) counts() (transactions, errors int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.ended), p.errors
}

// advance waits until the loop has ended so many more transactions.
func (p *pipeline) advance(transactions int) {
	p.tb.Helper()
	before, _ := p.counts()
	for i := range transactions {
		eventually(p.tb, p.name+" ends a transaction", func() bool {
			now, _ := p.counts()
			return now > before+i
		})
	}
}

// finish lets the loop process its backlog, and stops it. It requires that each partition of the output
// holds each of its inputs once, in order, and from a transaction that was meant to commit.
func (p *pipeline) finish() {
	p.tb.Helper()
	p.mu.Lock()
	p.draining = true
	inputs := p.inputs
	p.mu.Unlock()
	g := p.group(p.name)
	for committed := int64(0); committed < int64(inputs); {
		before := committed
		eventually(p.tb, p.name+" commits more of its backlog", func() bool {
			committed = 0
			for _, offset := range g.offsets() {
				committed += offset
			}
			return committed > before
		})
	}
	p.stop()
	// The outputs are complete, because offsets never precede their records.
	stored := p.stored(p.name + "-out")
	if len(stored) != inputs {
		p.tb.Errorf("%s wrote %d records for %d inputs", p.name, len(stored), inputs)
	}
	var seen [partitions]int
	for _, r := range p.fetch(p.name+"-out", len(stored)) {
		if want := fmt.Sprint(seen[r.Partition]*partitions+int(r.Partition), ":commit"); string(r.Value) != want {
			p.tb.Fatalf("%s wrote %q at offset %d of partition %d, want %q", p.name, r.Value, r.Offset, r.Partition, want)
		}
		seen[r.Partition]++
	}
	transactions, errors := p.counts()
	p.tb.Logf("%s: %d records in %d transactions, %d errors", p.name, inputs, transactions, errors)
}

// logTimes logs the median duration of each kind of transaction. The loop must have stopped.
func (p *pipeline) logTimes() {
	times := map[string][]time.Duration{}
	for i := 1; i < len(p.ended); i++ {
		kind := p.ended[i].outcome + " after " + p.ended[i-1].outcome
		times[kind] = append(times[kind], p.ended[i].took)
	}
	for _, kind := range slices.Sorted(maps.Keys(times)) {
		slices.Sort(times[kind])
		p.tb.Logf("%s: %s: median %v of %d", p.name, kind, times[kind][len(times[kind])/2], len(times[kind]))
	}
}

// generations returns the sum of the generations of a pipeline's shards and of the coordinators' shards,
// once they are online.
func (p *pipeline) generations() (sum uint64) {
	p.tb.Helper()
	for _, log := range []string{control.KafkaGroupsLog, defaultUser + "/" + p.name, defaultUser + "/" + p.name + "-out"} {
		name := strings.Split(log, "/")
		var shards []control.ShardDocument
		eventually(p.tb, log+" is online", func() bool {
			var err error
			shards, err = p.control.Shards(within(p.tb), name[0], name[1], name[2])
			return err == nil && !slices.ContainsFunc(shards, func(d control.ShardDocument) bool { return !local.Online(d) })
		})
		for _, shard := range shards {
			sum += shard.Generation
		}
	}
	return sum
}

// Without a fault, an abort must not disturb its client: no broker closes a connection or returns an error.
// The clients run one after another, so that the logged times can be compared.
func TestClientsTransformExactlyOnce(t *testing.T) {
	t.Parallel()
	s, _ := startGroupCluster(t, local.Embedded)
	s.group("first").offsets() // creates the coordinators' shards
	for name, run := range loops(t) {
		t.Run(name, func(t *testing.T) {
			const attempts = 5
			for attempt := range attempts {
				p, relay := s.newPipeline(t, fmt.Sprint(name, "-", attempt)), startProxy(t, s.seeds)
				before := p.generations()
				p.start(run, relay.seeds)
				p.advance(18)
				p.finish()
				p.logTimes()
				if p.generations() != before { // a stall of the machine has moved a leader, which may disturb clients
					continue
				}
				transactions, errors := p.counts()
				relay.expectUndisturbed(transactions)
				if errors > 0 {
					t.Errorf("the application saw %d errors", errors)
				}
				return
			}
			t.Errorf("a leader has moved in each of %d attempts", attempts)
		})
	}
}

// Each broker is restarted and killed once, so every leader and coordinator fails in both ways.
func TestClientsTransformExactlyOnceWhileBrokersRestart(t *testing.T) {
	clientsDir(t) // too slow for every change, even with the Go clients alone
	s, c := startGroupCluster(t, local.Embedded)
	var all []*pipeline
	for name, run := range loops(t) {
		p := s.newPipeline(t, name)
		p.start(run, s.seeds)
		all = append(all, p)
	}
	advance := func() {
		t.Helper()
		for _, p := range all {
			p.advance(3)
		}
	}
	advance()
	for _, end := range []func(...string){c.Stop, c.Kill} {
		for _, broker := range c.Brokers() {
			for _, p := range all {
				p.generations() // waits until every shard can lose a replica
			}
			end(broker)
			t.Log(broker, "is down")
			advance()
			c.Start(broker)
			advance()
		}
	}
	for _, p := range all {
		p.finish()
	}
}

// kafkajs does not repeat EndTxn, and takes any error for a failure. If the decision to commit is stored,
// the response must be a success, or the application would write the records again.
func TestKafkajsCommitsWhileTheOnlyReplicaIsDown(t *testing.T) {
	dir := clientsDir(t)
	s, c := startGroupCluster(t, local.Embedded)
	// The coordinator must survive, so the test tries names until it is on another broker than the replica.
	var topic, replica string
	for i, coordinator := 0, ""; coordinator == replica; i++ {
		topic = fmt.Sprint("single-", i)
		c.Create(control.PresetStream, control.LogSpec{Name: topic, Shards: new(1), Replicas: new(1)})
		replica = c.Leader(topic, 0)
		eventually(t, "the id has a coordinator", func() bool {
			found := ask[*kmsg.FindCoordinatorResponse](s.group(topic), &kmsg.FindCoordinatorRequest{CoordinatorKey: topic, CoordinatorType: 1})
			at := slices.Index(s.seeds, fmt.Sprint(found.Host, ":", found.Port))
			if at >= 0 {
				coordinator = c.Brokers()[at]
			}
			return at >= 0
		})
	}
	s.awaitGroupShards(local.Online)

	cmd := s.script(dir, topic, "node", "testdata/commit.cjs")
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context kills it
	replies := bufio.NewScanner(out)
	perform := func(steps ...string) {
		t.Helper()
		for _, step := range steps {
			_, err := fmt.Fprintln(in, step)
			must(t, err)
			if !replies.Scan() || replies.Text() != step {
				t.Fatalf("kafkajs failed at %q", step)
			}
		}
	}

	perform("first", "second")
	c.Kill(replica)
	began := time.Now()
	perform("commit")
	t.Log("the commit took", time.Since(began))
	c.Start(replica)
	c.Await(topic, local.Online)
	perform("third", "commit")
	s.fetch(topic, 3)
	s.expectRecords(topic, "first", "second", "third")
}
