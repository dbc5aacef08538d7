// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/controlplane/election"
	"margay.dev/internal/brokerapi"
)

// stepKind is a kind of action of an [electorate].
type stepKind uint8

const (
	deliverOne stepKind = iota
	deliverAll          // all messages of one session
	publish
	publishUnflushed
	passTime
	inquire // a broker sends a heartbeat and reads the catalog
	reportOnly
	removeCopy
	resign
	trimLog
	publishCheckpoint // two batches without a flush, of which a follower may get only the first
	flushLog
	receiveOnly // a request arrives, and its replica does not advance yet
	advanceOnly
	pingOnly
	reportToStalled // a heartbeat arrives, and the control plane does not decide yet
	decideOnly
	handLeadOver

	campaignOn // the network is divided, and time passes until a replica has a new generation
	electOn    // the same, until a candidate has won
	reconnect

	startMove
	moveToAllLedBy
	propose // any change of one or two brokers, straight to a leader
	restoreCatalog

	dropSession
	crash
	loseMemory // the copy is gone, and the record stays
	replaceDisk
	wipeDisk // the same, and the broker registers before it starts
	failDisk
	killProcess   // unflushed batches survive
	revertCatalog // a power cut that also loses the catalog that the broker read last

	numStepKinds
)

var stepNames = [numStepKinds]string{
	"deliver", "deliver all", "publish", "publish without a flush", "tick", "inquire", "report", "delete copy", "resign", "trim",
	"publish a checkpoint", "flush", "receive", "advance", "ping", "report to a stalled planner", "decide", "hand over",
	"campaign with side", "elect with side", "reconnect", "move to", "move to all, led by", "propose to change", "restore catalog",
	"drop session", "power cut", "lose memory", "replace disk", "wipe", "disk error", "kill", "power cut with an older catalog",
}

// allowance is how often each kind of step may happen.
type allowance [numStepKinds]uint8

const unlimited = 255

// step is one action. arg is a peer, a set of brokers with one bit each, or the age of a dump.
type step struct {
	kind      stepKind
	node, arg int
}

func (s step) String() string {
	switch s.kind {
	case deliverOne, deliverAll, receiveOnly, pingOnly, dropSession:
		return fmt.Sprintf("%s on session %s-%s", stepNames[s.kind], brokerNames[s.node], brokerNames[s.arg])
	case campaignOn, electOn, startMove:
		return fmt.Sprint(stepNames[s.kind], " ", brokersIn(s.arg))
	case propose:
		return fmt.Sprint(stepNames[s.kind], " ", brokersIn(s.arg), " to ", brokerNames[s.node])
	case restoreCatalog:
		return fmt.Sprint(stepNames[s.kind], " of age ", s.arg)
	case passTime, reconnect, decideOnly:
		return stepNames[s.kind]
	default:
		return stepNames[s.kind] + " " + brokerNames[s.node]
	}
}

func brokersIn(bits int) (nodes []string) {
	for n, name := range brokerNames {
		if bits>>n&1 == 1 {
			nodes = append(nodes, name)
		}
	}
	return nodes
}

func (w *electorate) Actions(to []step) []step {
	for k := range numStepKinds {
		if w.left[k] > 0 {
			to = w.stepsOf(k, to)
		}
	}
	return to
}

func (w *electorate) stepsOf(k stepKind, to []step) []step {
	for n := range w.size {
		for arg := range w.arguments(k, n) {
			if s := (step{k, n, arg}); w.allows(s) {
				to = append(to, s)
			}
		}
	}
	return to
}

// arguments returns the number of variants of a step, which is zero if the broker cannot take it.
func (w *electorate) arguments(k stepKind, n int) int {
	x := &w.brokers[n]
	count, possible := 1, true
	switch k {
	case deliverOne, deliverAll, receiveOnly, pingOnly, dropSession:
		count = w.size
	case publish, publishUnflushed, publishCheckpoint:
		possible = x.core.Established()
	case flushLog:
		possible = x.core.Leading() && x.disk.flushed < x.disk.length()
	case advanceOnly:
		possible = x.received
	case handLeadOver:
		possible = x.core.Established() && x.core.Successor(w.env(n)) != ""
	case trimLog:
		possible = x.core.Established() && x.core.Mark() > x.disk.start+1
	case resign:
		possible = x.core.Leading()
	case propose:
		count, possible = 1<<w.size, x.core.Leading()
	case removeCopy:
		possible = w.mayDelete(n)
	case passTime, reconnect, decideOnly:
		possible = n == 0
	case campaignOn, electOn:
		count, possible = 1<<(w.size-1), n == 0
	case startMove:
		count, possible = 1<<w.size, n == 0
	case restoreCatalog:
		count, possible = len(w.dumps), n == 0
	default:
	}
	if !possible {
		return 0
	}
	return count
}

func (w *electorate) allows(s step) bool {
	switch s.kind {
	case deliverOne, deliverAll:
		return !w.sessions[s.node][s.arg].idle()
	case receiveOnly:
		return len(w.sessions[s.node][s.arg].requests) > 0
	case pingOnly:
		return w.mayPing(s.node, s.arg)
	case dropSession:
		return s.node != s.arg && (w.brokers[s.node].core.Leading() || !w.sessions[s.node][s.arg].idle())
	case propose:
		return s.arg != 0 && len(brokersIn(s.arg)) <= 2
	case startMove:
		return s.arg != 0 && len(brokersIn(s.arg)) <= 3
	case reconnect:
		return w.side != 0
	default:
		return true
	}
}

func (w *electorate) Apply(s step) error {
	if w.left[s.kind] != unlimited {
		w.left[s.kind]--
	}
	n, x := s.node, &w.brokers[s.node]
	switch s.kind {
	case deliverOne:
		w.deliver(n, s.arg)
	case deliverAll:
		for w.ping(n, s.arg); !w.sessions[n][s.arg].idle(); {
			w.deliver(n, s.arg)
		}
	case publish:
		w.write(n)
		w.flush(n)
	case publishUnflushed:
		w.write(n)
	case publishCheckpoint:
		w.writes++
		x.disk.add(entry{generation: uint16(x.core.Generation()), value: w.writes, partial: 1})
		w.write(n)
	case flushLog:
		w.flush(n)
	case receiveOnly:
		w.receiveRequest(n, s.arg)
	case advanceOnly:
		w.advance(n)
	case pingOnly:
		w.ping(n, s.arg)
	case passTime:
		w.tick()
	case inquire, reportOnly, reportToStalled, decideOnly, removeCopy, handLeadOver, startMove, moveToAllLedBy, restoreCatalog:
		w.manage(s)
	case resign:
		x.core.Fail(w.env(n), "handed over")
		w.advance(n)
	case trimLog: // the last committed batch is taken to have moved the log's start
		x.disk.DropBefore(x.core.Mark() - 1)
		w.advance(n)
	case campaignOn, electOn:
		w.divide(uint8(s.arg))
		before := w.progress(s.kind)
		w.run(4*time.Second, func() bool { return w.progress(s.kind) > before })
	case reconnect:
		w.divide(0)
	case propose:
		w.propose(n, brokersIn(s.arg))
	default:
		w.inject(s)
		w.advanceAll()
	}
	return nil
}

// manage applies a step of the control plane, or one that it has asked for.
func (w *electorate) manage(s step) {
	switch n := s.node; s.kind {
	case inquire:
		w.report(n)
		w.readCatalog(n)
	case reportOnly:
		w.report(n)
	case reportToStalled:
		w.sendHeartbeat(n)
	case decideOnly:
		w.decide()
	case removeCopy:
		w.deleteCopy(n)
	case handLeadOver: // safety must not depend on the successor having caught up
		core := w.brokers[n].core
		core.HandOver(w.env(n), core.Successor(w.env(n)), "handed over")
		w.advance(n)
	case startMove:
		w.store(election.Start(w.catalog, brokersIn(s.arg), "", ""))
	case moveToAllLedBy:
		w.store(election.Start(w.catalog, brokerNames[:w.size], brokerNames[n], ""))
	default:
		w.catalog = w.dumps[len(w.dumps)-1-s.arg]
		for i := range w.size {
			w.brokers[i].heartbeat = brokerapi.Heartbeat{}
		}
	}
}

// progress counts the elections that were won, or sums the replicas' generations.
func (w *electorate) progress(k stepKind) (sum uint64) {
	if k == electOn {
		return uint64(len(w.led))
	}
	for n := range w.size {
		sum += w.brokers[n].core.Generation()
	}
	return sum
}

// propose asks a leader to remove those of the brokers that are members, to promote its learner if
// that is among them, and to make any other the learner.
func (w *electorate) propose(n int, nodes []string) {
	a := w.brokers[n].core.Assignment()
	set := *a.Replication
	p := &brokerapi.Proposal{Generation: a.Generation, Version: set.Version, Members: slices.Clone(set.Members), Learner: set.Learner}
	for _, node := range nodes {
		switch i := slices.Index(p.Members, node); {
		case i >= 0:
			p.Members = slices.Delete(p.Members, i, i+1)
		case node == p.Learner:
			p.Members, p.Learner = append(p.Members, node), ""
		default:
			p.Learner, p.Disk = node, w.brokers[brokerIndex(node)].incarnation.Disk
		}
	}
	set.Proposal, a.Replication = p, &set
	w.brokers[n].core.Assign(w.env(n), a)
	w.advance(n)
}

func (w *electorate) inject(s step) {
	n, x := s.node, &w.brokers[s.node]
	switch s.kind {
	case dropSession:
		w.sessions[n][s.arg].reconnect()
	case crash:
		x.disk.Truncate(x.disk.flushed)
		w.restart(n)
	case revertCatalog:
		x.catalog = x.saved
		w.inject(step{kind: crash, node: n})
	case killProcess:
		w.restart(n)
	case failDisk:
		x.core.Fail(w.env(n), "disk error")
	case wipeDisk:
		lost, _ := election.Wipe(w.catalog, brokerNames[n])
		w.store(lost)
		x.catalog = w.catalog
		w.saveCatalog(n)
		w.inject(step{kind: replaceDisk, node: n})
	case loseMemory:
		if set := x.core.Assignment().Replication; len(set.Members) == 1 && set.Counts(brokerNames[n]) {
			return // a memory log with one copy restarts empty
		}
		x.disk.Erase()
		x.harmed = true
		w.restart(n)
		w.newCore(n, true)
	default: // the control plane is not notified
		x.disk, x.record, x.harmed = disk{}, replica.Record{}, true
		x.incarnation.Disk += "'"
		w.restart(n)
	}
}
