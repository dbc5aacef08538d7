// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"context"
	"slices"
	"time"

	"margay.dev/broker/host"
	"margay.dev/storage"
	"margay.dev/wire/code"
)

// loop stands for the turns of a replica. The host names a lone copy by its shard.
type loop struct {
	p        *process
	ledger   *ledger
	replica  *host.Replica // nil for a shard with one copy
	shard    *host.Shard   // nil while the replica does not serve
	compared uint64        // the replica's batches below this sequence have been checked
	logEnd   storage.State // state of the replica's log after the previous turn
	searched *host.Shard   // the last one whose log was searched for lost batches

	running bool          // a turn is in progress
	began   time.Duration // start of the earliest turn whose deliveries may not have left yet
	lapsed  bool          // the last turn ended without a lease, which holds deliveries back
	due     bool          // a turn is scheduled
	ended   bool
	wakeAt  time.Duration // time of the next turn if nothing arrives
	timerAt time.Duration // time of the earliest timer event, or zero
	after   []func()      // run when the turn ends
}

func (p *process) addLoop(l *loop, ref host.Ref) *loop {
	l.p, l.ledger = p, p.w.ledgerOf(ref)
	p.loops = append(p.loops, l)
	l.schedule()
	return l
}

// driven is what shards and replicas have in common.
type driven interface {
	Busy() bool
	Pause() time.Duration
}

func (l *loop) driven() driven {
	if l.replica != nil {
		return l.replica
	}
	return l.shard
}

// maxTurns is the number of logs that a broker recovers at once. A further turn might wait for a recovery, and
// would then block the whole simulation.
const maxTurns = 4

// schedule arranges for a turn soon.
func (l *loop) schedule() {
	if l.due || l.ended {
		return
	}
	l.due = true
	p := l.p
	p.when(p.w.between(0, 50*time.Microsecond), "turn", func() bool { return !l.running && !p.jobDue && p.turns < maxTurns }, func() {
		if l.due = false; !l.ended {
			p.w.spawn(l.turn)
		}
	})
}

func (l *loop) turn() {
	p := l.p
	l.running = true
	p.turns++
	if !l.lapsed {
		l.began = p.w.now
	}
	if l.replica != nil {
		p.w.undoClockStep()
		l.ended = p.host.TurnReplica(context.Background(), l.replica)
	} else {
		var err error
		l.ended, err = p.host.Turn(context.Background(), l.shard)
		p.check(err)
	}
	l.running = false
	p.turns--
	if p.dead {
		return
	}
	p.atomically(l.observe)
	if l.ended {
		l.release()
		p.loops = slices.DeleteFunc(p.loops, func(x *loop) bool { return x == l })
	} else {
		l.wakeAt = p.w.now + l.driven().Pause()
		l.arm()
	}
	after := l.after
	l.after = nil
	for _, f := range after {
		f()
	}
	p.wakeSubscriptions()
	p.unblock()
	p.sync()
}

// arm sets the timer for wakeAt. An earlier timer is reused, which keeps the event queue short.
func (l *loop) arm() {
	at, w := l.wakeAt, l.p.w
	if l.timerAt != 0 && l.timerAt <= at {
		return
	}
	l.timerAt = at
	l.p.after(at-w.now, "timer", func() {
		if l.timerAt != at {
			return
		}
		if l.timerAt = 0; w.now < l.wakeAt {
			l.arm()
		} else {
			l.schedule()
		}
	})
}

// observe checks the state that a turn has left.
func (l *loop) observe() {
	if l.replica != nil {
		log, mark := l.replica.Inspect()
		l.checkVoided(log)
		l.compare(mark)
		if l.shard != nil {
			if err := l.shard.CheckLease(); err != nil && err.Code == code.NotLeader {
				l.release()
			}
		}
		_, err := l.p.led(l.ledger.plan.ID)
		if l.lapsed = err != nil; l.lapsed {
			return
		}
	}
	if x := l.p.w.loss; x != nil {
		x.searchLog(l)
	}
	if v := l.shard.View(); l.replica != nil && l.compared >= v.Mark {
		l.ledger.checkDecided(l.p.node, v.Start.Sequence, l.ledger.decided)
		l.ledger.checkDecided(l.p.node, v.LocalStart().Sequence, l.ledger.decidedLocally())
	}
	if v := l.shard.View(); l.replica == nil && v.Tiered() {
		// The entry may leave the disk before the shard gets replicas, whose batches are compared.
		l.ledger.decided = max(l.ledger.decided, v.Start.Sequence)
	}
	l.ledger.afterTurn(l.shard)
	if (l.ledger.checked != l.shard && l.shard.View().Keys != nil) || l.p.w.chance(100) {
		l.ledger.checked = l.shard
		l.ledger.checkKeys(l.shard)
	}
}

// release records that the loop's shard, if it has one, has stopped serving.
func (l *loop) release() {
	if l.shard != nil {
		l.ledger.closed(l.shard)
	}
	if l.replica != nil {
		l.shard = nil
	}
}
