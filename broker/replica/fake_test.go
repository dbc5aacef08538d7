// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"slices"
	"testing"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
)

// node is replica "a" of the set a, b, c, with its environment. The test plays b and c. A batch is
// one byte: its generation.
type node struct {
	*replica.Core
	t        *testing.T
	env      replica.Env // the node, or what extends it
	now      time.Duration
	log      []byte // from sequence 0, including batches below start
	start    uint64
	flushed  uint64
	appended int64
	partial  int // batches at the end that form an incomplete checkpoint
	promised uint64
	lastPing time.Duration
	pace     time.Duration // for each message of old batches
	serving  bool
	openings int
	sent     map[string][]replica.Message
	window   int // bytes in flight to one follower; zero for the default
	record   replica.Record
	disk     string
	storeErr error
	brokers  map[string]replica.Broker
}

// newNode returns a replica without an assignment, whose window holds four batches.
func newNode(t *testing.T, log ...byte) *node {
	t.Helper()
	return startNode(t, 4, log)
}

// startNode returns a replica a minute after its start.
func startNode(t *testing.T, window int, log []byte) *node {
	n := &node{t: t, log: log, window: window, disk: "a", brokers: map[string]replica.Broker{}}
	n.env = n
	n.restart()
	n.now = time.Minute
	return n
}

func (n *node) restart() { n.reopen(false) }

// reopen starts another core on the same disk. If empty is set, the log was in memory.
func (n *node) reopen(empty bool) {
	n.serving, n.sent = false, map[string][]replica.Message{}
	n.Core = replica.New(replica.Config{
		Node: "a", StartID: "now", Started: n.now, Promised: n.promised, Window: n.window, Disk: n.disk, Record: n.record, Empty: empty,
	})
}

// assign gives the replica the assignment that a leader wrote when it won a generation. That leader is alive.
func (n *node) assign(leader string, generation uint64, edits ...func(*brokerapi.Replication)) {
	set := &brokerapi.Replication{Members: []string{"a", "b", "c"}, LeaderStart: "now"}
	for _, edit := range edits {
		edit(set)
	}
	addCopies(set)
	if leader != "a" {
		n.revive(leader)
	}
	n.Assign(n, brokerapi.Assignment{Leader: leader, Generation: generation, Replication: set})
	n.wait(0)
}

// addCopies gives each member and the learner a copy, on a disk that has its broker's name.
func addCopies(set *brokerapi.Replication) {
	for _, m := range append(slices.Clone(set.Members), set.Learner) {
		if m != "" {
			set.Copies = append(set.Copies, brokerapi.Copy{Node: m, Disk: m, Generation: 1})
		}
	}
}

func (n *node) wait(d time.Duration) {
	n.now += d
	n.Advance(n.now, n.env)
}

// from delivers a message without advancing the core.
func (n *node) from(peer string, m replica.Message) { n.Receive(n.now, n.env, n.Outbound(peer), &m) }

// reply responds to the last request sent to peer.
func (n *node) reply(peer string, kind replica.Kind, generation, length uint64) {
	last := n.last(peer)
	n.from(peer, replica.Message{Kind: kind, Generation: last.Generation, Round: last.Round, Position: at(generation, length)})
	n.wait(0)
}

// follow makes n follow b.
func (n *node) follow(generation uint64) {
	n.assign("b", generation)
	n.from("b", replica.Message{Kind: replica.Probe, Generation: generation})
}

func appendOf(generation, sequence uint64, batches ...byte) replica.Message {
	m := replica.Message{Kind: replica.Append, Generation: generation, Position: at(0, sequence)}
	for _, b := range batches {
		m.Batches = append(m.Batches, batch.Batch{b})
	}
	return m
}

func at(generation, length uint64) brokerapi.Position {
	return brokerapi.Position{Generation: generation, Length: length}
}

func (n *node) last(peer string) replica.Message { return n.sent[peer][len(n.sent[peer])-1] }

func (n *node) heartbeat() (hb brokerapi.Heartbeat) {
	n.Report(&hb)
	return hb
}

func (n *node) want(ok bool, what string) {
	n.t.Helper()
	if !ok {
		n.t.Fatalf("want: %s\nlog %v flushed %d mark %d\nheartbeat %+v\nsent %+v", what, n.log, n.flushed, n.Mark(), n.heartbeat(), n.sent)
	}
}

func (n *node) State() replica.LogState {
	if len(n.log) == 0 {
		return replica.LogState{}
	}
	end := at(uint64(n.log[len(n.log)-1]), uint64(len(n.log)))
	return replica.LogState{Start: n.start, End: end, Flushed: n.flushed, Appended: n.appended}
}

func (n *node) GenerationAt(i uint64) (uint64, error)  { return uint64(n.log[n.start:][i-n.start]), nil }
func (n *node) Read(i uint64) ([]batch.Batch, error)   { return []batch.Batch{{n.log[i]}}, nil }
func (n *node) Flush() error                           { n.flushed = uint64(len(n.log) - n.partial); return nil }
func (n *node) Erase() error                           { n.start = 0; return n.Truncate(0) }
func (n *node) DropBefore(i uint64)                    { n.start = i }
func (n *node) Promise(g uint64) error                 { n.promised = g; return nil }
func (n *node) Outbound(peer string) replica.Session   { return replica.Session{Peer: peer, ID: 1} }
func (n *node) LastPing(replica.Session) time.Duration { return n.lastPing }
func (n *node) Pace(int) time.Duration                 { return n.now + n.pace }
func (n *node) StopLeading()                           { n.serving = false }

func (n *node) PastGap(i uint64) uint64                 { return i }
func (n *node) Keep(uint64) error                       { return nil }
func (n *node) GenerationEnd(uint64) brokerapi.Position { return brokerapi.Position{} }
func (n *node) MaySend(replica.Session) bool            { return true }
func (n *node) MayReadHistory() bool                    { return true }
func (n *node) HasLiveTraffic() bool                    { return false }
func (n *node) Observe(replica.Event)                   {}

func (n *node) ReadUpTo(i uint64, _ int) ([]batch.Batch, error) { return n.Read(i) }

func (n *node) Append(batches []batch.Batch) error {
	n.log = append(n.log, slices.Concat(batches...)...)
	return nil
}

func (n *node) Truncate(length uint64) error {
	n.log, n.flushed, n.partial = n.log[:length], min(n.flushed, length), 0
	return nil
}

func (n *node) Send(to replica.Session, m *replica.Message) bool {
	n.want(m.Kind != replica.Release || !n.serving, "the leader stops serving before it releases its followers")
	n.want(m.Kind != replica.Ballot || !m.Election.Granted || !n.serving, "the leader stops serving before it votes")
	n.sent[to.Peer] = append(n.sent[to.Peer], *m)
	return true
}

func (n *node) StartLeading(generation uint64) error {
	n.log, n.serving = append(n.log, byte(generation)), true
	n.openings++
	return n.Flush()
}
