// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/cluster/tests/explore/deep"
	"margay.dev/controlplane/election"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
)

// This file models one shard.

const most = 5 // brokers

var brokerNames = []string{"a", "b", "c", "d", "e"}

func brokerIndex(name string) int { return slices.Index(brokerNames, name) }

// broker is one broker of an electorate. Its core runs even while it holds no copy.
type broker struct {
	disk        disk
	record      replica.Record
	incarnation brokerapi.Incarnation
	core        *replica.Core
	catalog     brokerapi.Assignment // the latest that the broker has read
	saved       brokerapi.Assignment // the one before, if a power cut may return to it
	heartbeat   brokerapi.Heartbeat  // the latest that the control plane has received
	due         time.Duration
	leased      *brokerapi.Replication // the set that leaseEnd belongs to
	leaseEnd    time.Duration          // cached as in the host, so it outlives the sessions
	received    bool                   // it has received a request since it last advanced
	harmed      bool                   // a fault has destroyed a copy of this broker
	deleted     bool                   // it has removed its retired copy
}

// electorate is the explored system.
type electorate struct {
	size     int
	left     allowance
	now      time.Duration
	brokers  [most]broker
	sessions [most][most]session // by dialing broker and peer
	side     uint8               // one bit for each broker; those with equal bits reach each other
	catalog  brokerapi.Assignment
	dumps    []brokerapi.Assignment // every state that the catalog has had
	writes   byte
	// arbitrary means that the catalog's proposals do not come from the control plane's rules.
	arbitrary bool

	// History for the checks.
	led       []uint64
	written   []brokerapi.Assignment // by leaders
	committed []commit
}

// newElectorate returns a shard on the first three brokers that have caught up with their leader, a.
func newElectorate(size int, left allowance) *electorate {
	w := &electorate{size: size, left: left, now: time.Hour, arbitrary: left[propose] > 0}
	set := &brokerapi.Replication{Members: brokerNames[:3], LeaderStart: "1"}
	for _, name := range set.Members {
		set.Copies = append(set.Copies, brokerapi.Copy{Node: name, Disk: name, Generation: 1})
	}
	w.store(brokerapi.Assignment{Leader: "a", Generation: 1, Replication: set})
	for n := range size {
		w.brokers[n].incarnation.Disk, w.brokers[n].catalog = brokerNames[n], w.catalog
		w.saveCatalog(n)
		w.restart(n)
	}
	w.advanceAll()
	w.exchange(func() bool { return false })
	return w
}

func (w *electorate) Clone() *electorate {
	c := *w
	for n := range w.size {
		c.brokers[n].core = w.brokers[n].core.Clone()
		for peer := range w.size {
			c.sessions[n][peer].leases = w.sessions[n][peer].leases.Clone()
		}
	}
	return &c
}

func (w *electorate) Fingerprint() uint64 { return deep.Sum(kinds, w) }

func (w *electorate) store(a brokerapi.Assignment) {
	if a = a.Expand(); a != w.catalog { // the model has no shards with one copy
		w.catalog, w.dumps = a, push(w.dumps, a)
	}
}

func (w *electorate) restart(n int) {
	x := &w.brokers[n]
	x.incarnation.Starts++
	x.incarnation.StartID, x.deleted = fmt.Sprint(x.incarnation.Starts), false
	for peer := range w.size {
		w.sessions[n][peer].reconnect()
		w.sessions[peer][n].reconnect()
		w.sessions[peer][n].lastPing = 0
	}
	w.newCore(n, false)
}

func (w *electorate) newCore(n int, empty bool) {
	x := &w.brokers[n]
	x.core = replica.New(replica.Config{
		Node: brokerNames[n], StartID: x.incarnation.StartID, Started: w.now, Promised: x.disk.promised,
		Disk: x.incarnation.Disk, Record: x.record, Empty: empty,
	})
	if known, _ := x.catalog.Merge(x.record.Assignment); known.Elects() {
		x.core.Assign(w.env(n), known)
	}
}

// waits reports whether a broker knows only an appointed set, for which the host starts no replica.
func (w *electorate) waits(n int) bool { return !w.brokers[n].core.Assignment().Elects() }

// saveCatalog makes a broker's catalog durable. Without the step that reverts it, that would only add states.
func (w *electorate) saveCatalog(n int) {
	if w.left[revertCatalog] > 0 {
		w.brokers[n].saved = w.brokers[n].catalog
	}
}

func (w *electorate) linked(n, peer int) bool { return w.side>>n&1 == w.side>>peer&1 }

// divide partitions the network. Messages between the sides are lost.
func (w *electorate) divide(side uint8) {
	w.side = side
	for n := range w.size {
		for peer := range w.size {
			if !w.linked(n, peer) {
				w.sessions[n][peer].reconnect()
			}
		}
	}
	w.advanceAll()
}

func (w *electorate) advance(n int) {
	if w.waits(n) {
		return
	}
	x := &w.brokers[n]
	x.due, x.received = x.core.Advance(w.now, w.env(n)), false
	for sequence := uint64(len(w.committed)); sequence < x.core.Mark(); sequence++ {
		w.committed = push(w.committed, commit{x.disk.at(sequence), x.core.Generation()})
	}
	if set := x.core.Assignment().Replication; set != x.leased {
		x.leased, x.leaseEnd = set, 0
	}
	x.leaseEnd = max(x.leaseEnd, w.leaseEnd(n))
}

func (w *electorate) advanceAll() {
	for n := range w.size {
		w.advance(n)
	}
}

// tick lets time pass until the next timer, or for a third of a lease.
func (w *electorate) tick() {
	next := w.now + replica.LeaseDuration/3
	for n := range w.size {
		if due := w.brokers[n].due; due != 0 {
			next = min(next, max(due, w.now+100*time.Millisecond))
		}
	}
	w.now = next
	w.advanceAll()
}

func (w *electorate) mayPing(n, peer int) bool {
	return n != peer && w.linked(n, peer) && w.brokers[n].core.Leading() && w.sessions[n][peer].lastPing < w.now
}

func (w *electorate) ping(n, peer int) {
	if s := &w.sessions[n][peer]; w.mayPing(n, peer) {
		s.lastPing, s.responses = w.now, push(s.responses, &replica.Message{Kind: replica.Pong, Sent: w.now})
	}
}

// deliver passes on the oldest response of a session or, if there is none, its oldest request.
func (w *electorate) deliver(n, peer int) {
	s := &w.sessions[n][peer]
	if len(s.responses) == 0 {
		w.receiveRequest(n, peer)
		w.advance(peer)
		return
	}
	m := s.responses[0]
	s.responses = s.responses[1:]
	s.leases.Observe(m)
	w.brokers[n].core.Receive(w.now, w.env(n), replica.Session{Peer: brokerNames[peer], ID: s.id}, m)
	w.advance(n)
}

// receiveRequest passes on the oldest request of a session, without advancing the peer.
func (w *electorate) receiveRequest(n, peer int) {
	s := &w.sessions[n][peer]
	m := s.requests[0]
	s.requests, w.brokers[peer].received = s.requests[1:], true
	if w.waits(peer) { // the host starts the replica with the assignment that it hears
		w.brokers[peer].core.Assign(w.env(peer), m.Election.Assignment)
	}
	w.brokers[peer].core.Receive(w.now, w.env(peer), replica.Session{Peer: brokerNames[n], ID: s.id}, m)
}

// exchange delivers messages until there are none or stop returns true, which it reports.
func (w *electorate) exchange(stop func() bool) bool {
	for rounds, busy := 0, true; busy; rounds++ {
		if busy = false; rounds == 1000 {
			panic("liveness: replicas exchange messages forever")
		}
		for i := range w.size * w.size {
			n, peer := i/w.size, i%w.size
			if w.ping(n, peer); w.sessions[n][peer].idle() {
				continue
			}
			w.deliver(n, peer)
			if err := w.Check(); err != nil {
				panic(err)
			}
			if busy = true; stop() {
				return true
			}
		}
	}
	return false
}

// run lets time pass without faults until stop returns true, which it reports, or for d.
func (w *electorate) run(d time.Duration, stop func() bool) bool {
	for end := w.now + d; w.now < end; w.tick() {
		if w.exchange(stop) || stop() {
			return true
		}
	}
	return false
}

func (w *electorate) write(n int) {
	w.writes++
	x := &w.brokers[n]
	x.disk.add(entry{generation: uint16(x.core.Generation()), value: w.writes})
	w.advance(n)
}

func (w *electorate) flush(n int) {
	w.brokers[n].disk.Flush()
	w.advance(n)
}

func (w *electorate) readCatalog(n int) {
	w.saveCatalog(n)
	x := &w.brokers[n]
	x.catalog, x.deleted = w.catalog, x.deleted && slices.Contains(w.catalog.Replication.Retired, brokerNames[n])
	x.core.Assign(w.env(n), x.catalog)
	w.advance(n)
}

// report delivers a broker's heartbeat. The control plane decides with the others' older ones.
func (w *electorate) report(n int) {
	w.sendHeartbeat(n)
	w.decide()
}

func (w *electorate) sendHeartbeat(n int) {
	x := &w.brokers[n]
	x.heartbeat = brokerapi.Heartbeat{Node: brokerNames[n], Incarnation: x.incarnation, Assignments: []brokerapi.Assignment{x.record.Assignment}}
	x.core.Report(&x.heartbeat)
	x.heartbeat.Degraded = nil // safety must not depend on it
	if x.deleted {
		x.heartbeat.Deleted = []brokerapi.SetVersion{x.catalog.SetVersion()}
	}
}

// decide stores the control plane's next decision.
func (w *electorate) decide() {
	var registered []brokerapi.Node
	var heartbeats []brokerapi.Heartbeat
	for i := range w.size {
		registered = append(registered, brokerapi.Node{ID: brokerNames[i], Incarnation: w.brokers[i].incarnation})
		heartbeats = append(heartbeats, w.brokers[i].heartbeat)
	}
	w.store(election.NewView(registered, heartbeats).Decide(w.catalog).Assignment)
}

func (w *electorate) mayDelete(n int) bool {
	x := &w.brokers[n]
	_, ok := x.record.Retire(brokerNames[n], x.catalog)
	return ok && x.catalog.Elects() && !x.deleted
}

func (w *electorate) deleteCopy(n int) {
	x := &w.brokers[n]
	x.record, x.deleted = x.record.Retire(brokerNames[n], x.catalog)
	x.disk.Erase()
	w.newCore(n, false)
}

// electorEnv implements [replica.Env] for one broker.
type electorEnv struct {
	*disk
	w    *electorate
	self int
}

func (w *electorate) env(n int) electorEnv { return electorEnv{&w.brokers[n].disk, w, n} }

func (e electorEnv) Store(r replica.Record) error {
	w, a := e.w, r.Assignment
	w.brokers[e.self].record = r
	if i := slices.IndexFunc(w.written, func(x brokerapi.Assignment) bool { return x.Compare(a) == 0 }); i < 0 {
		w.written = push(w.written, a)
	} else if x := w.written[i]; x.Leader != a.Leader || !slices.Equal(x.Replication.Copies, a.Replication.Copies) {
		panic(fmt.Sprintf("S1: two assignments have generation %d and version %d", a.Generation, a.Replication.Version))
	}
	return nil
}

func (e electorEnv) Broker(node string) replica.Broker {
	peer := brokerIndex(node)
	if peer == e.self || !e.w.linked(e.self, peer) {
		return replica.Broker{}
	}
	return replica.Broker{
		StartID: e.w.brokers[peer].incarnation.StartID, Alive: true,
		Inbound: replica.Session{Peer: node, ID: e.w.sessions[peer][e.self].id},
	}
}

func (e electorEnv) Outbound(node string) replica.Session {
	if peer := brokerIndex(node); e.w.linked(e.self, peer) {
		return replica.Session{Peer: node, ID: e.w.sessions[e.self][peer].id}
	}
	return replica.Session{}
}

func (e electorEnv) Send(to replica.Session, m *replica.Message) bool {
	s := &e.w.sessions[e.self][brokerIndex(to.Peer)]
	queue := &s.requests
	if m.Kind.IsResponse() {
		s = &e.w.sessions[brokerIndex(to.Peer)][e.self]
		queue = &s.responses
	}
	if s.id == to.ID {
		*queue = push(*queue, new(*m))
	}
	return s.id == to.ID
}

func (e electorEnv) LastPing(s replica.Session) time.Duration {
	return e.w.sessions[brokerIndex(s.Peer)][e.self].lastPing
}

func (e electorEnv) StartLeading(generation uint64) error {
	if slices.Contains(e.w.led, generation) {
		panic(fmt.Sprintf("S1: generation %d is led twice", generation))
	}
	e.w.led = push(e.w.led, generation)
	e.add(entry{generation: uint16(generation)})
	return e.Flush()
}

func (electorEnv) StopLeading() {}

func (electorEnv) Pace(int) time.Duration { return 0 }

// The model has no repairs, no lost/, no congestion and no other shards.

func (electorEnv) PastGap(sequence uint64) uint64          { return sequence }
func (electorEnv) Keep(uint64) error                       { return nil }
func (electorEnv) GenerationEnd(uint64) brokerapi.Position { return brokerapi.Position{} }
func (electorEnv) MaySend(replica.Session) bool            { return true }
func (electorEnv) MayReadHistory() bool                    { return true }
func (electorEnv) HasLiveTraffic() bool                    { return false }
func (electorEnv) Observe(replica.Event)                   {}

func (e electorEnv) ReadUpTo(sequence uint64, _ int) ([]batch.Batch, error) { return e.Read(sequence) }
