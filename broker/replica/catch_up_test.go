// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"testing"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
)

const copiedBatch = 16 << 10

// copying is a leader with a long log of batches of copiedBatch bytes. It implements [replica.History].
type copying struct {
	*node
	live, noSlot bool
	batch        batch.Batch
}

func (c *copying) MayReadHistory() bool { return !c.noSlot }
func (c *copying) HasLiveTraffic() bool { return c.live }

func (c *copying) Read(i uint64) ([]batch.Batch, error) { return c.ReadUpTo(i, copiedBatch) }

func (c *copying) ReadUpTo(uint64, int) ([]batch.Batch, error) { return []batch.Batch{c.batch}, nil }

func newCopying(t *testing.T, batches int, edits ...func(*brokerapi.Replication)) *copying {
	t.Helper()
	c := &copying{node: startNode(t, replica.DefaultWindow, nil), live: true, batch: make(batch.Batch, copiedBatch)}
	for range batches {
		c.log = append(c.log, 1)
	}
	c.env = c
	c.assign("a", 2, edits...)
	return c
}

func withLearner(r *brokerapi.Replication) { r.Learner = "d" }

// inFlight returns the bytes sent to a peer since the last call.
func (c *copying) inFlight(peer string) (bytes int) {
	for _, m := range c.sent[peer] {
		bytes += m.Bytes()
	}
	c.sent[peer] = nil
	return bytes
}

// path is a learner behind a queue that is served at a fixed rate, and a fixed delay.
type path struct {
	rate  int // bytes per millisecond
	delay time.Duration

	queued   int
	served   []int // in each millisecond of the delay
	received int
}

// run plays two seconds, and returns the bytes copied per millisecond and the longest queue in the last.
func (p *path) run(c *copying) (rate int, queueing time.Duration) {
	var before, longest int
	for ms := range 2000 {
		if ms == 1000 {
			before, longest = p.received, 0
		}
		p.queued += c.inFlight("d")
		longest = max(longest, p.queued)
		n := min(p.queued, p.rate)
		p.queued, p.served = p.queued-n, append(p.served, n)
		for len(p.served) > int(p.delay.Milliseconds()) {
			p.received, p.served = p.received+p.served[0], p.served[1:]
		}
		c.now += time.Millisecond
		whole := p.received / copiedBatch * copiedBatch
		c.from("d", replica.Message{Kind: replica.Ack, Generation: 2, Round: 1, Received: uint64(whole)})
		c.wait(0)
	}
	return (p.received - before) / 1000, time.Duration(longest/p.rate) * time.Millisecond
}

func TestCopyFillsItsPathAndKeepsTheQueueShort(t *testing.T) {
	for _, delay := range []time.Duration{time.Millisecond, 10 * time.Millisecond, 40 * time.Millisecond} {
		c := newCopying(t, 20_000, withLearner)
		c.reply("d", replica.Report, 0, 0)
		p := path{rate: 40 << 10, delay: delay}
		if rate, queueing := p.run(c); rate < p.rate*9/10 || queueing > 10*time.Millisecond+delay/2 {
			t.Errorf("with a delay of %v: %d of %d bytes per ms, and a queue of %v", delay, rate, p.rate, queueing)
		}
	}
}

func TestCopyRecoversAfterItsPathBecomesLonger(t *testing.T) {
	c := newCopying(t, 20_000, withLearner)
	c.reply("d", replica.Report, 0, 0)
	p := path{rate: 40 << 10, delay: time.Millisecond}
	p.run(c)
	p.delay = 30 * time.Millisecond
	if rate, _ := p.run(c); rate < p.rate*9/10 {
		t.Errorf("%d of %d bytes per ms", rate, p.rate)
	}
}

func TestCopyThatFallsBehindTheWritesIgnoresItsWindow(t *testing.T) {
	c := newCopying(t, 20_000, withLearner)
	c.reply("d", replica.Report, 0, 0)
	c.want(c.inFlight("d") == copiedBatch, "one append until its round trip is known")
	c.appended += 8 << 20
	c.wait(0)
	c.want(c.inFlight("d") == 0, "a burst of writes changes nothing")
	c.appended += 8 << 20
	c.wait(0)
	c.want(c.inFlight("d") > 3<<20, "sustained writes do")
}

func TestCopyHasTheWholeWindowWithoutLiveTraffic(t *testing.T) {
	c := newCopying(t, 1000, withLearner)
	c.live, c.noSlot = false, true
	c.reply("d", replica.Report, 0, 0)
	c.want(c.inFlight("d") == 0, "nothing is read without a permit")
	c.noSlot = false
	c.wait(0)
	c.want(c.inFlight("d") == replica.DefaultWindow, "the whole window")
}

func TestFollowerThatWritesDependOnNeedsNoSlot(t *testing.T) {
	c := newCopying(t, 100)
	c.noSlot = true
	c.reply("b", replica.Report, 0, 0)
	c.want(c.last("b").Position.Length == 100, "the first follower gets everything at once")
	c.reply("b", replica.Ack, 2, 101)
	c.reply("c", replica.Report, 0, 0)
	c.want(c.inFlight("c") == 0, "the second waits for a permit")
	c.log = append(c.log, 2)
	c.wait(0)
	c.want(c.last("b").Position.Length == 101, "the follower that is in sync does not")
}
