// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"time"

	"margay.dev/broker/internal/leader"
	"margay.dev/broker/internal/logstore"
	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// lone is the [replicaSet] of a shard with one copy. The copy is its own majority, so a batch commits
// once it is flushed here. No other copy can take over, so where a member would resign, a lone copy
// keeps serving as well as it can.
//
// It needs no election either. The host takes a generation for it, and it leads only that one. If it
// cannot open or flush its log, the replica ends, and the host starts another with a new generation.
type lone struct {
	*Replica
	granted    uint64 // generation that the host has taken for this replica
	opening    bool   // this turn has opened the shard
	flushBegun bool   // the result of a flush in the cycle has yet to be taken
	failed     error  // why the log could not be opened or flushed
	damaged    bool   // that failure shows damage, which waits for an operator
}

// permanentLease implements [leader.Lease] for a leader that cannot be replaced.
type permanentLease struct{}

func (permanentLease) Check() *code.Error { return nil }
func (permanentLease) Admit() *code.Error { return nil }

func (l *lone) start() { l.generation.Store(l.granted) }

// receive has nothing to take. [Replica.Assign] passes the settings to the shard, and the host closes the
// replica if the assignment changes.
func (l *lone) receive() (mustFlush bool) { return false }

func (l *lone) advance() {
	l.opening = l.leader == nil
	if l.opening {
		l.failed = l.open()
		l.damaged = logstore.IsDamage(l.failed)
	}
	l.takeFlushResult()
}

// open writes nothing to the log, not even an opening batch.
func (l *lone) open() error {
	next, _ := l.input()
	s, err := l.startLeading(next.settings, leader.Term{Generation: l.granted, Lease: permanentLease{}})
	if err != nil {
		return err
	}
	if l.log.disk != nil && !l.log.memory {
		if err := l.pool.cfg.Cluster.CheckUnused(l.ref, l.granted, l.log.state().Generation); err != nil {
			return err
		}
	}
	l.markMade() // earlier releases did not
	l.generation.Store(s.View().Generation)
	l.setLeader(s)
	l.wake.Signal()
	return nil
}

func (l *lone) conclude() (end *code.Error) {
	if l.failed == nil {
		return nil
	}
	if l.leader != nil {
		l.wake.MayBlock()
		held := l.leader.HoldForReads()
		if held {
			return nil
		}
	}
	return code.New(code.Opening, "shard %d is reopening", l.ref.Shard).Retry(50 * time.Millisecond)
}

// finish first commits all that the shard has accepted, because no later leader would respond to it.
func (l *lone) finish(*code.Error) {
	if l.leader == nil {
		return
	}
	l.takeFlushResult()
	for more := true; ; {
		l.requestFlush() // of a lazy log too
		l.flushNow(l.leader.Now())
		l.deliver()
		if !more || l.failed != nil {
			break
		}
		more = l.runRound() > 0
	}
	s, _ := l.stopLeading()
	s.SaveKeys()
	if l.failed != nil && l.log.disk != nil {
		l.log.truncateTo = new(l.log.state().Flushed)
	}
}

func (l *lone) mark() uint64 { return l.log.state().Flushed }

func (l *lone) pause() time.Duration { return untilWoken }

func (l *lone) failure() (failure error, damaged bool) { return l.failed, l.damaged }

func (l *lone) quorum() (q shard.Quorum, established bool) {
	state := l.log.state()
	return shard.Quorum{Length: state.Flushed, Written: state.Length, Copies: 1}, true
}

func (l *lone) afterCommit(int64, time.Time) {}

// holdsRequests ends the first turn early, so that the broker's readiness waits for no write.
func (l *lone) holdsRequests() bool { return l.opening }

func (l *lone) roundLimit() int { return leader.MaxRound }

// dropOldest deletes segments until so many more bytes fit, within the turn, so that the round's records
// are not refused. It keeps the reserve free, because moving the log's start is itself a write.
func (l *lone) dropOldest(now, bytes int64) {
	s, space := l.leader, l.store.Space
	for l.failed == nil && space.Missing(bytes) > 0 {
		before := l.log.state()
		s.DropOldest(now, space.Missing(bytes))
		if len(s.Batches()) == 0 {
			return // nothing may be deleted, so the records are refused
		}
		l.append(now)
		l.flushNow(now)
		l.deliver()
		space.Measure()
		if after := l.log.state(); after.Segments == before.Segments && after.Bytes >= before.Bytes {
			return // nothing was deleted, so the loop would not end
		}
	}
}

func (l *lone) checkSpace() (refuse, anyFull bool) {
	full := l.leader.OutOfSpace()
	return full, full
}

// mayHoldAppends is false, because damage to the journal would then cost the only copy of a record.
func (l *lone) mayHoldAppends() bool { return false }

// afterAppend flushes a lazy log at once if the core demands that. Its core commits a batch as soon as it
// is written, so the responses could otherwise precede the flush of the generation's opening batch.
func (l *lone) afterAppend(now int64, _ appended) {
	l.noteFailure()
	s := l.leader
	if !s.Lazy() || !s.DemandsFlush() {
		return
	}
	s.RespondWithoutAck()
	l.flushNow(now)
}

// flush suspends the replica until the cycle's flush has ended, because it has nothing to do meanwhile.
// That is exactly as if the flush had blocked, which is what it does in a simulation.
func (l *lone) flush() {
	switch {
	case l.failed != nil: // a second flush could succeed without writing the lost pages
	case !l.flushWanted():
	case l.store.Runner.Simulated():
		l.flushNow(l.leader.Now())
		l.deliver()
	default:
		l.awaitsFlush = true
		l.flushBegun = true
		l.startFlush()
	}
}

// flushNow performs a requested flush within the turn, and commits what it covers.
func (l *lone) flushNow(now int64) {
	if l.failed == nil && l.flushWanted() {
		l.wake.MayBlock()
		l.endFlush(l.store.Flush(l.log.disk))
	}
	quorum, _ := l.quorum()
	l.commit(now, quorum)
}

// takeFlushResult must precede the commit that follows a flush in the cycle.
func (l *lone) takeFlushResult() {
	if l.flushBegun {
		l.flushBegun = false
		l.endFlush(l.log.flushErr)
	}
}

func (l *lone) endFlush(err error) {
	if err == nil {
		l.markMade()
		return
	}
	l.leader.FlushFailed(l.leader.Now(), err)
	l.noteFailure()
}

// markMade calls [localLog.markMade]. A failure loses nothing, and is retried after the next flush.
func (l *lone) markMade() {
	if err := l.log.markMade(l.wake.MayBlock); err != nil {
		l.log.opts.Logger.Warn("recording the shard in the data directory failed; retrying at the next flush",
			"log", l.ref.Log, "shard", l.ref.Shard, "error", err)
	}
}

// noteFailure reports, once, that the shard's writes have ended.
func (l *lone) noteFailure() {
	err := l.leader.Failure()
	if err == nil || l.failed != nil {
		return
	}
	l.failed = err
	l.pool.metrics.poisoned.Inc()
	l.log.opts.Logger.Error("flush failed; reopening the shard at its last flushed batch", "log", l.ref.Log, "shard", l.ref.Shard, "error", err)
}
