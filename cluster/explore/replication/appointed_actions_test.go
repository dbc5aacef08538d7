// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"fmt"
	"slices"

	"margay.dev/controlplane/election"
)

type kind uint8

const (
	// Single steps.
	write kind = iota
	checkpoint
	flush
	trim
	advance
	readFeed
	heartbeat
	tick
	openElection
	ping
	request
	response
	stalledHeartbeat
	plan
	handOver
	deleteCopy

	// Sequences of steps. They let a breadth-first search reach several generations.
	flushedWrite
	roundTrip
	catchUp
	inform
	failOver

	// Goals of a move.
	moveToAll
	moveToOnly
	moveOff

	// Faults.
	disconnect
	diskError
	kill
	powerCut
	wipe

	numKinds
)

var kindNames = [numKinds]string{
	"write", "checkpoint", "flush", "trim", "advance", "read feed", "heartbeat", "tick", "open election",
	"ping", "request", "response", "heartbeat to a stalled planner", "plan", "hand over", "delete copy",
	"flushed write", "round trip", "catch up", "inform", "fail over without",
	"move to all, led by", "move to only", "move off",
	"disconnect", "disk error", "kill", "power cut", "wipe",
}

// budget is how often each kind of action may happen.
type budget [numKinds]uint8

const unlimited = 255

// action is one step of a node. Unless it concerns a session, peer equals node.
type action struct {
	kind       kind
	node, peer int
}

func (a action) String() string {
	switch {
	case a.kind == tick || a.kind == plan || a.kind == openElection:
		return kindNames[a.kind]
	case a.node == a.peer:
		return kindNames[a.kind] + " " + names[a.node]
	}
	return fmt.Sprintf("%s on session %s-%s", kindNames[a.kind], names[a.node], names[a.peer])
}

func (w *world) Actions(to []action) []action {
	for k := range numKinds {
		for i := 0; i < size*size && w.left[k] > 0; i++ {
			n, peer := i/size, i%size
			if n == peer && w.nodeCan(k, n) || n != peer && w.sessionCan(k, n, peer) {
				to = append(to, action{k, n, peer})
			}
		}
	}
	return to
}

func (w *world) nodeCan(k kind, n int) bool {
	x := &w.nodes[n]
	switch k {
	case write, checkpoint, flushedWrite:
		return x.core.Established()
	case flush:
		return x.core.Leading() && x.disk.flushed < x.disk.length()
	case trim:
		return x.core.Established() && x.core.Mark() > x.disk.start+1
	case advance:
		return x.due
	case readFeed:
		return x.assigned != w.assigned || !x.current
	case heartbeat, stalledHeartbeat:
		return w.hasNews(n)
	case plan:
		return n == 0 && w.decide().Changed
	case inform:
		return x.assigned != w.assigned || w.hasNews(n)
	case handOver:
		return x.core.Established() && x.assigned.Replication.Successor != ""
	case deleteCopy:
		r := x.assigned.Replication
		return x.current && !x.deleted && !r.Changing && slices.Contains(r.Retired, names[n])
	case tick:
		return n == 0 && (w.nodes[0].timer || w.nodes[1].timer || w.nodes[2].timer)
	case openElection:
		return names[n] == w.assigned.Leader
	default:
		return k >= failOver && k != disconnect
	}
}

func (w *world) sessionCan(k kind, n, peer int) bool {
	s, leading := &w.sessions[n][peer], w.nodes[n].core.Leading()
	switch k {
	case ping:
		return leading && s.lastPing < w.now
	case request:
		return len(s.requests) > 0
	case response:
		return len(s.responses) > 0
	case roundTrip, catchUp:
		return !s.idle()
	default:
		return k == disconnect && (leading || !s.idle())
	}
}

func (w *world) Apply(a action) error {
	if w.left[a.kind] != unlimited {
		w.left[a.kind]--
	}
	n, x := a.node, &w.nodes[a.node]
	switch a.kind {
	case checkpoint:
		w.write(n, 1)
		fallthrough
	case write:
		w.write(n, 0)
		w.advance(n)
	case flushedWrite:
		w.write(n, 0)
		w.flush(n)
	case flush:
		w.flush(n)
	case trim: // the last committed batch is taken to have moved the log's start
		x.disk.DropBefore(x.core.Mark() - 1)
		w.advance(n)
	case advance:
		w.advance(n)
	case readFeed:
		w.readFeed(n)
	case heartbeat:
		w.sendHeartbeat(n)
	case tick:
		w.tick()
	case openElection: // safety must not depend on why the control plane suspects a leader
		w.assigned = election.Open(w.assigned, 0)
	case ping:
		w.ping(n, a.peer)
	case request:
		w.deliverRequest(n, a.peer)
	case response:
		w.deliverResponse(n, a.peer)
	case roundTrip:
		w.roundTrip(n, a.peer)
	case catchUp:
		w.catchUp(n, a.peer)
	case failOver:
		w.failOver(n)
	case stalledHeartbeat, plan, handOver, deleteCopy, inform, moveToAll, moveToOnly, moveOff:
		w.move(a.kind, n)
	default:
		w.inject(a)
		w.advanceAll()
	}
	return nil
}

// move applies an action that belongs to a change of the replica set.
func (w *world) move(k kind, n int) {
	switch x := &w.nodes[n]; k {
	case stalledHeartbeat:
		x.heartbeat = w.report(n)
	case plan:
		w.plan()
	case handOver: // safety must not depend on the successor having caught up
		x.core.Fail(w.env(n), "handed over")
	case deleteCopy:
		x.disk.Erase()
		x.deleted = true
	case inform:
		w.readFeed(n)
		w.sendHeartbeat(n)
	case moveToAll:
		w.assigned = election.Start(w.assigned, names, names[n], "")
	case moveToOnly:
		w.assigned = election.Start(w.assigned, names[n:n+1], "", "")
	default:
		w.assigned = election.Start(w.assigned, slices.Delete(slices.Clone(names), n, n+1), "", "")
	}
}

func (w *world) inject(a action) {
	n, x := a.node, &w.nodes[a.node]
	switch a.kind {
	case disconnect:
		w.sessions[n][a.peer].reconnect()
		return
	case diskError:
		x.core.Fail(w.env(n), "disk error")
		return
	case powerCut:
		x.disk.Truncate(x.disk.flushed)
		x.assigned = x.saved
	case wipe: // without a saved assignment, the broker registers before it starts
		w.assigned, _ = election.Lose(w.assigned, names[n])
		x.disk, x.wiped, x.saved, x.assigned = disk{}, true, w.assigned, w.assigned
	default:
	}
	w.restart(n)
}
