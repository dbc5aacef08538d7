// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"fmt"
	"reflect"
	"slices"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/cluster/explore/deep"
	"margay.dev/controlplane/election"
	"margay.dev/wire/control"
)

const size = 3

var names = []string{"a", "b", "c"}

func index(name string) int { return slices.Index(names, name) }

// node is one broker.
type node struct {
	disk        disk
	core        *replica.Core
	incarnation control.Incarnation
	started     time.Duration
	assigned    control.Assignment // the latest that the node has read from the feed
	heartbeat   control.Heartbeat  // the latest that the control plane has received
	due         bool               // it has received requests since it last advanced
	timer       bool               // it waits for time to pass
	leaseEnd    time.Duration      // cached as in the host, so it outlives the sessions
	saved       control.Assignment // the one before, which is all that a power cut leaves
	wiped       bool
	current     bool // this process has read the feed
	deleted     bool // it has removed its retired copy
}

// world is the explored system.
type world struct {
	left     budget
	now      time.Duration
	nodes    [size]node
	sessions [size][size]session // by dialing node and peer
	assigned control.Assignment  // in the control plane's store
	writes   byte

	// History for the checks.
	led       uint64 // one bit for each generation that has been led
	named     uint64 // the latest generation that got a leader
	committed []commit
}

// newWorld returns a new shard whose first leader, a, has written its opening batch.
func newWorld(b budget) *world {
	w := &world{left: b, now: time.Hour}
	w.assigned = control.Assignment{Leader: "a", Generation: 1, Replication: &control.Replication{Members: names, LeaderStart: "1"}}
	for n := range size {
		w.nodes[n].saved, w.nodes[n].assigned = w.assigned, w.assigned
		w.restart(n)
		w.nodes[n].current = true
	}
	w.tick()
	return w
}

func (w *world) Clone() *world {
	c := *w
	for n := range size {
		c.nodes[n].core = w.nodes[n].core.Clone()
		for peer := range size {
			c.sessions[n][peer].leases = w.sessions[n][peer].leases.Clone()
		}
	}
	return &c
}

func (w *world) Fingerprint() uint64 { return deep.Sum(kinds, w) }

// restart starts a new process with the assignment that the previous one saved.
func (w *world) restart(n int) {
	x := &w.nodes[n]
	x.incarnation.Starts++
	x.incarnation.StartID = fmt.Sprint(x.incarnation.Starts)
	x.started, x.current, x.deleted = w.now, false, false
	w.newCore(n)
	for peer := range size {
		w.sessions[n][peer].reconnect()
		w.sessions[peer][n].reconnect()
		w.sessions[peer][n].lastPing = 0
	}
}

func (w *world) newCore(n int) {
	x := &w.nodes[n]
	x.core = replica.New(replica.Config{
		Node: names[n], StartID: x.incarnation.StartID, Started: x.started, Promised: x.disk.promised,
	})
	x.core.Assign(w.env(n), x.assigned)
}

func (w *world) advance(n int) {
	x := &w.nodes[n]
	x.due, x.timer = false, x.core.Advance(w.now, w.env(n)) != 0
	for sequence := uint64(len(w.committed)); sequence < x.core.Mark(); sequence++ {
		w.committed = push(w.committed, commit{x.disk.at(sequence), x.core.Generation()})
	}
}

func (w *world) advanceAll() {
	for n := range size {
		w.advance(n)
	}
}

// tick lets one lease duration pass.
func (w *world) tick() {
	w.now += replica.LeaseDuration
	w.advanceAll()
}

func (w *world) write(n int, partial byte) {
	w.writes++
	w.nodes[n].disk.add(entry{uint16(w.nodes[n].core.Generation()), w.writes, partial})
}

func (w *world) flush(n int) {
	w.nodes[n].disk.Flush()
	w.advance(n)
}

func (w *world) ping(n, peer int) {
	s := &w.sessions[n][peer]
	s.lastPing, s.responses = w.now, push(s.responses, &replica.Message{Kind: replica.Pong, Sent: w.now})
}

func (w *world) deliverRequest(n, peer int) {
	s := &w.sessions[n][peer]
	m := s.requests[0]
	s.requests, w.nodes[peer].due = s.requests[1:], true
	w.nodes[peer].core.Receive(w.now, w.env(peer), replica.Session{Peer: names[n], ID: s.id}, m)
}

func (w *world) deliverResponse(n, peer int) {
	s := &w.sessions[n][peer]
	m := s.responses[0]
	s.responses = s.responses[1:]
	s.leases.Observe(m)
	w.nodes[n].leaseEnd = max(w.nodes[n].leaseEnd, w.leaseEnd(n))
	w.nodes[n].core.Receive(w.now, w.env(n), replica.Session{Peer: names[peer], ID: s.id}, m)
	w.advance(n)
}

// roundTrip delivers one request, a ping and all responses.
func (w *world) roundTrip(n, peer int) {
	s := &w.sessions[n][peer]
	if len(s.requests) > 0 {
		w.deliverRequest(n, peer)
		w.advance(peer)
	}
	for w.ping(n, peer); len(s.responses) > 0; {
		w.deliverResponse(n, peer)
	}
}

func (w *world) catchUp(n, peer int) {
	for trips := 0; !w.sessions[n][peer].idle(); trips++ {
		if trips == 1000 {
			panic("liveness: two replicas exchange messages forever")
		}
		w.roundTrip(n, peer)
	}
}

func (w *world) readFeed(n int) {
	x, set := &w.nodes[n], w.assigned.Replication
	x.saved, x.assigned, x.current = x.assigned, w.assigned, true
	x.deleted = x.deleted && slices.Contains(set.Retired, names[n])
	x.core.Assign(w.env(n), w.assigned)
	if set.Holds(names[n]) != x.saved.Replication.Holds(names[n]) { // the host starts or discards its replica
		w.newCore(n)
	}
	if x.saved != x.assigned {
		x.leaseEnd = w.leaseEnd(n)
	}
	w.advance(n)
}

func (w *world) report(n int) control.Heartbeat {
	hb := control.Heartbeat{Node: names[n], Incarnation: w.nodes[n].incarnation}
	w.nodes[n].core.Report(&hb)
	hb.Degraded = nil // safety must not depend on it
	if w.nodes[n].deleted {
		hb.Deleted = []control.SetVersion{w.nodes[n].assigned.SetVersion()}
	}
	return hb
}

// hasNews reports whether a node has a report that the control plane lacks and needs.
func (w *world) hasNews(n int) bool {
	hb := w.report(n)
	needed := w.assigned.Replication.Move != nil || len(hb.Votes)+len(hb.Resignations)+len(hb.Losses)+len(hb.Deleted) > 0
	return needed && !reflect.DeepEqual(hb, w.nodes[n].heartbeat)
}

// sendHeartbeat delivers a node's report. The control plane decides with the others' older reports.
func (w *world) sendHeartbeat(n int) {
	w.nodes[n].heartbeat = w.report(n)
	w.plan()
}

func (w *world) decide() election.Decision {
	var registered []control.Node
	var heartbeats []control.Heartbeat
	for i := range size {
		registered = append(registered, control.Node{ID: names[i], Incarnation: w.nodes[i].incarnation})
		heartbeats = append(heartbeats, w.nodes[i].heartbeat)
	}
	return election.NewView(registered, heartbeats).Decide(w.assigned, true)
}

// plan stores the control plane's next decision.
func (w *world) plan() {
	old := w.assigned.Replication
	if w.assigned = w.decide().Assignment; w.assigned.Replication == nil { // the model has no shards with one copy
		w.assigned.Replication = &control.Replication{Members: old.Members, LeaderStart: old.LeaderStart, Version: old.Version}
	}
	if w.assigned.Leader != "" {
		w.named = w.assigned.Generation
	}
}

// failOver runs an election that one node does not hear of. Time passes only if the voters wait.
func (w *world) failOver(without int) {
	w.assigned = election.Open(w.assigned, 0)
	for _, n := range []int{(without + 1) % size, (without + 2) % size} {
		if w.readFeed(n); w.nodes[n].timer {
			w.tick()
		}
		w.sendHeartbeat(n)
	}
	if w.assigned.Leader != "" {
		w.readFeed(index(w.assigned.Leader))
	}
}

// env implements [replica.Env] for one node.
type env struct {
	*disk
	w    *world
	self int
}

func (w *world) env(n int) env { return env{&w.nodes[n].disk, w, n} }

func (e env) Outbound(peer string) replica.Session {
	return replica.Session{Peer: peer, ID: e.w.sessions[e.self][index(peer)].id}
}

func (e env) Send(to replica.Session, m *replica.Message) bool {
	s := &e.w.sessions[e.self][index(to.Peer)]
	queue := &s.requests
	if m.Kind.IsResponse() {
		s = &e.w.sessions[index(to.Peer)][e.self]
		queue = &s.responses
	}
	if s.id == to.ID {
		*queue = push(*queue, new(*m))
	}
	return s.id == to.ID
}

func (e env) LastPing(s replica.Session) time.Duration {
	return e.w.sessions[index(s.Peer)][e.self].lastPing
}

func (e env) StartLeading(generation uint64) error {
	if e.w.led&(1<<generation) != 0 {
		panic(fmt.Sprintf("S1: generation %d is led twice", generation))
	}
	e.w.led |= 1 << generation
	e.w.nodes[e.self].leaseEnd = 0
	e.add(entry{generation: uint16(generation)})
	return e.Flush()
}

func (env) StopLeading() {}

func (env) Pace(int) time.Duration { return 0 }
