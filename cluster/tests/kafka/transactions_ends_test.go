// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
	"margay.dev/wire/await"
)

// The isolation levels.
const (
	uncommitted int8 = iota
	committedOnly
)

func endRequest(topic string, isolation int8) *kmsg.ListOffsetsRequest {
	return &kmsg.ListOffsetsRequest{ReplicaID: -1, IsolationLevel: isolation, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -1}}},
	}}
}

// endOf returns the end offset of partition 0. Like a client, it asks again while that is not available.
func (c *socket) endOf(topic string, isolation int8) int64 {
	c.tb.Helper()
	r := endRequest(topic, isolation)
	c.send(7, r)
	return c.awaitEnd(r)
}

// awaitEnd is like endOf, for a request that has been sent.
func (c *socket) awaitEnd(r *kmsg.ListOffsetsRequest) int64 {
	c.tb.Helper()
	for {
		p := c.receive(r).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
		if p.ErrorCode != kerr.OffsetNotAvailable.Code {
			expectCode(c.tb, "ListOffsets", p.ErrorCode, nil)
			return p.Offset
		}
		c.send(7, r)
	}
}

// largeRecords is the length of a transaction whose release takes several steps.
const largeRecords = 12

func (p *rawProducer) writeLarge(topic string) {
	p.tb.Helper()
	for range largeRecords {
		p.write(topic, strings.Repeat("x", 512<<10))
	}
}

func TestEndOffsetMovesOverATransactionInOneStep(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	p, reader := s.rawProducer("id"), s.dial()
	for name, end := range map[string]func() int64{
		"stable offset": func() int64 { return reader.endOf("t", committedOnly) },
		"end offset":    func() int64 { return reader.endOf("t", uncommitted) },
		"fetch's mark":  func() int64 { return reader.fetch("t", int64(p.at.sequence-largeRecords), 0).LastStableOffset },
	} {
		for range 3 {
			p.writeLarge("t")
			commit := p.endRequest(true)
			p.send(3, commit)
			for got := int64(0); got < int64(p.at.sequence); {
				if got = end(); got%largeRecords != 0 {
					t.Fatalf("the %s is %d, inside a transaction of %d records", name, got, largeRecords)
				}
			}
			p.receive(commit)
		}
	}
}

func TestEndOffsetIncludesACommitThatAnotherTopicShows(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("small", 1)
	s.createTopic("large", 1)
	p, reader := s.rawProducer("id"), s.dial()
	for round := range int32(3) {
		p.at.sequence = round * largeRecords
		p.writeLarge("large")
		p.at.sequence = round
		p.write("small", "v")
		commit := p.endRequest(true)
		p.send(3, commit)
		for len(reader.fetch("small", int64(round), time.Second).RecordBatches) == 0 {
			t.Log("the small part is not readable yet")
		}
		if got, want := reader.endOf("large", uncommitted), int64(round+1)*largeRecords; got != want {
			t.Fatalf("the other topic ends at %d, want %d", got, want)
		}
		p.receive(commit)
	}
}

// A successor restores its state up to the end offset, and then fetches its group's offsets.
func TestEndOffsetOfStateWaitsForThePredecessor(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("in", 1)
	for _, c := range []struct {
		topic, policy string
		earlier       bool // the id has committed offsets before
		offsets       bool
		finish        func(*rawProducer)
		want          int64
	}{
		{"with-offsets", "delete", false, true, (*rawProducer).commit, 1},
		{"aborted", "compact", false, true, (*rawProducer).abort, 0},
		{"paused-processor", "compact", true, false, func(p *rawProducer) {
			time.Sleep(6 * time.Second) // longer than the wait for a producer that is no processor
			p.commit()
		}, 1},
	} {
		s.createTopic(c.topic, 1, "cleanup.policy", c.policy)
		p, reader, member := s.rawProducer(c.topic), s.dial(), s.group(c.topic)
		member.join("in")
		if c.earlier {
			expectCode(t, "TxnOffsetCommit", p.sendOffset(member, "in", 0), nil)
			p.commit()
		}
		p.writeKey(c.topic)
		if c.offsets {
			expectCode(t, "TxnOffsetCommit", p.sendOffset(member, "in", 1), nil)
		}
		if got := reader.endOf(c.topic, committedOnly); got != 0 {
			t.Errorf("%s: the stable offset is %d", c.topic, got)
		}
		r := endRequest(c.topic, uncommitted)
		reader.send(7, r)
		time.Sleep(100 * time.Millisecond) // lets a broker that does not wait respond
		c.finish(p)
		if got := reader.awaitEnd(r); got != c.want {
			t.Errorf("%s: the end offset is %d, want %d", c.topic, got, c.want)
		}
	}
}

// The first transaction of a processor looks like a sink's, so an end offset passes it. A successor that
// assigns its partitions by hand may then have restored its state without those records.
func TestPassedTransactionCommitsNoOffsets(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"by-hand", "member"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s := startNode(t, local.KafkaDev)
			for _, topic := range []string{"in", "state"} {
				s.createTopic(topic, 1)
			}
			p, g := s.rawProducer("first"), s.group("g")
			if kind == "member" {
				g.join("in")
			}
			p.write("state", "v")
			if got := s.dial().endOf("state", uncommitted); got != 0 {
				t.Fatalf("the state ends at %d", got)
			}
			expectCode(t, "the first offsets", p.tryGroup(g.name), kerr.GroupAuthorizationFailed)
			p.abort()

			// End offsets now wait for the processor, even if it returns with another id.
			again := []*rawProducer{p, s.rawProducer("second")}
			for _, p := range again {
				p.write("state", "v")
			}
			time.Sleep(5 * time.Second) // the wait for a producer that is no processor
			reader, r := s.dial(), endRequest("state", uncommitted)
			reader.send(7, r)
			time.Sleep(500 * time.Millisecond) // lets a broker that does not wait respond
			for _, p := range again {
				expectCode(t, "the next offsets of "+p.name, p.sendOffset(g, "in", 1), nil)
				p.commit()
			}
			if got := reader.awaitEnd(r); got != 2 {
				t.Errorf("the state ends at %d, want 2", got)
			}
		})
	}
}

// aiokafka, which uses version 0, sends no abort after a group has refused it. kafkajs may continue instead.
func TestRefusedTransactionIsAbortedOnlyIfItsClientForgetsIt(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	for _, c := range []struct {
		topic   string
		version int16
		want    int64
	}{{"forgets", 0, 1}, {"continues", 1, 2}} {
		s.createTopic(c.topic, 1)
		p, g := s.rawProducer(c.topic), s.group(c.topic)
		p.write(c.topic, "refused")
		s.dial().endOf(c.topic, uncommitted)
		expectCode(t, "a group without members", p.tryGroup(g.name), kerr.GroupAuthorizationFailed)
		expectCode(t, "AddPartitionsToTxn", p.addInVersion(c.version, c.topic), nil)
		p.write(c.topic, "next")
		if c.version == 0 {
			expectCode(t, "the next offsets", p.sendOffset(g, c.topic, 1), nil)
		}
		p.commit()
		if got := s.dial().endOf(c.topic, uncommitted); got != c.want {
			t.Errorf("%s: %d records are committed, want %d", c.topic, got, c.want)
		}
	}
}

func TestEndOffsetDoesNotWaitForALongTransactionOfASink(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("events", 1)
	s.createTopic("table", 1, "cleanup.policy", "compact")
	reader := s.dial()
	s.rawProducer("idle").write("events", "open")
	expectOffset(t, "another producer", reader.produce("events", batchOf(noProducer, "plain")), 0)
	if got := reader.endOf("events", uncommitted); got != 1 {
		t.Errorf("the topic ends at %d", got)
	}

	s.rawProducer("idle in the table").writeKey("table")
	r := endRequest("table", uncommitted)
	reader.send(7, r)
	expectCode(t, "an idle transaction", reader.receive(r).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].ErrorCode, nil)
	if t.Failed() { // the next end offset would be asked for forever
		return
	}

	busy, member := s.rawProducer("busy"), s.group("g")
	member.join("events")
	expectCode(t, "TxnOffsetCommit", busy.sendOffset(member, "events", 0), nil) // makes it a processor
	busy.commit()
	busy.writeKey("table")
	listed := make(chan struct{})
	var writing sync.WaitGroup
	stop := sync.OnceFunc(func() {
		close(listed)
		writing.Wait()
	})
	defer stop()
	writing.Go(func() {
		for {
			select {
			case <-listed:
				return
			case <-time.After(10 * time.Millisecond):
				busy.writeKey("table")
			}
		}
	})
	if got := reader.endOf("table", uncommitted); got != 0 {
		t.Errorf("the compacted topic ends at %d", got)
	}
	stop()
	expectCode(t, "the busy transaction's offsets", busy.sendOffset(member, "events", 1), nil)
}

// A consumer that starts at the latest offset must get what others write while its request waits.
func TestEndOffsetThatPassesATransactionIsFromBeforeTheWait(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	busy, member, reader, writer := s.rawProducer("busy"), s.group("g"), s.dial(), s.dial()
	member.join("t")
	expectCode(t, "TxnOffsetCommit", busy.sendOffset(member, "t", 0), nil) // makes it a processor
	busy.commit()
	busy.write("t", "open")
	// Nothing shows when the request has arrived, so one attempt of several must succeed.
	await.True(t, "an end offset from before a write", func() bool {
		before := reader.endOf("t", committedOnly)
		r := endRequest("t", uncommitted)
		reader.send(7, r)
		time.Sleep(200 * time.Millisecond)
		expectOffset(t, "another producer", writer.produce("t", batchOf(noProducer, "plain")), before)
		busy.write("t", "ends the wait")
		p := reader.receive(r).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
		return p.ErrorCode == 0 && p.Offset == before
	})
}

// The leader of a Kafka Streams group asks for end offsets before it assigns tasks. Until then, no member
// commits.
func TestEndOffsetDoesNotWaitForARebalancingStreamsApplication(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("changelog", 1, "cleanup.policy", "compact")
	g, reader := s.group("word-count"), s.dial()
	g.join("changelog")
	p := s.rawProducer("word-count-5b0e4c6e-1f0a-4d7b-9c3e-2a8f6d1b7e90-1")

	p.writeKey("changelog")
	r := endRequest("changelog", uncommitted)
	reader.send(7, r)
	time.Sleep(100 * time.Millisecond) // lets a broker that does not wait respond
	p.commit()
	if got := reader.awaitEnd(r); got != 1 {
		t.Errorf("the end offset is %d while the group is stable, want 1", got)
	}

	p.writeKey("changelog")
	joined := ask[*kmsg.JoinGroupResponse](g, &kmsg.JoinGroupRequest{
		Group: g.name, MemberID: g.member, SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: (&kmsg.ConsumerMemberMetadata{}).AppendTo(nil)}},
	})
	expectCode(t, "JoinGroup", joined.ErrorCode, nil)
	reader.send(7, r)
	end := reader.receive(r).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
	expectCode(t, "ListOffsets during the rebalance", end.ErrorCode, nil)
	if end.Offset != 1 {
		t.Errorf("the end offset is %d during the rebalance, want 1", end.Offset)
	}
	p.commit()
}
