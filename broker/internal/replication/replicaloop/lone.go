// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"math"
	"time"

	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/broker/internal/shards/leader"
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
	justOpened bool   // this turn has opened the shard
	flushBegun bool   // the result of a flush in the cycle has yet to be taken
	failed     error  // why the log could not be opened or flushed
	damaged    bool   // failed is damage, which only an operator can repair
	readOnly   bool   // the shard stays open for reads despite that failure
}

// permanentLease implements [leader.Lease] for a leader that cannot be replaced.
type permanentLease struct{}

func (permanentLease) Check() *code.Error { return nil }
func (permanentLease) Admit() *code.Error { return nil }

func (l *lone) start() {}

// receive has nothing to take. [Replica.Assign] passes the settings to the shard, and the host closes the
// replica if the assignment changes.
func (l *lone) receive() (mustFlush bool) { return false }

func (l *lone) advance() {
	l.justOpened = l.shard == nil
	if l.justOpened {
		l.failed = l.open()
		l.damaged = logstore.IsDamage(l.failed)
	}
	l.takeFlushResult()
}

// open writes nothing to the log. The shard's core appends the opening batch before the first other one.
func (l *lone) open() error {
	next, _ := l.input()
	s, err := l.startLeading(next.settings, leader.Config{Generation: l.granted, Lease: permanentLease{}, OnDamage: l.onDamage})
	if err != nil {
		return err
	}
	if l.log.stored != nil && !l.log.memory {
		if err := l.pool.cfg.Cluster.CheckUnused(l.ref, l.granted, l.log.state().Generation); err != nil {
			return err
		}
	}
	l.markMade() // a stored copy may hold batches and lack the marker
	l.setShard(s)
	l.wake.Signal()
	return nil
}

// onDamage causes a turn, whose round seals the damaged segment. It is safe for concurrent use.
func (l *lone) onDamage() (takeover bool) {
	l.wake.Signal()
	return false
}

func (l *lone) conclude() (end *code.Error) {
	if l.failed == nil {
		return nil
	}
	if l.shard != nil {
		l.wake.MayBlock()
		l.readOnly = l.shard.StayOpenForReads()
		if l.readOnly {
			return nil
		}
	}
	return code.New(code.Opening, "shard %d is reopening", l.ref.Shard).Retry(50 * time.Millisecond)
}

// finish first commits all that the shard has accepted, because no later leader would respond to it.
func (l *lone) finish(*code.Error) {
	if l.shard == nil {
		return
	}
	l.takeFlushResult()
	for more := true; ; {
		l.requestFlush() // a lazy log must be flushed too
		l.flushNow(l.shard.Now())
		l.deliver()
		if !more || l.failed != nil {
			break
		}
		more = l.runRound() > 0
	}
	s, _ := l.stopLeading()
	s.SaveKeys()
	if l.failed != nil && l.log.stored != nil {
		l.log.truncateTo = new(l.log.state().Flushed)
	}
}

func (l *lone) mark() uint64 { return l.log.state().Flushed }

func (l *lone) pause() time.Duration { return untilWoken }

func (l *lone) failure() (damaged bool, failure error) { return l.damaged, l.failed }

func (l *lone) quorum() (q shard.Quorum, established bool) {
	state := l.log.state()
	return shard.Quorum{Length: state.Flushed, Written: state.Length, Copies: 1}, true
}

func (l *lone) followersFlushed() uint64 { return math.MaxUint64 }

func (l *lone) afterCommit(int64, time.Time) {}

func (l *lone) pausesRequests() bool {
	if l.justOpened { // the broker's readiness must wait for no write
		return true
	}
	// The shard is about to close, and then refuses them. Its core would report an unknown outcome.
	return l.failed != nil && !l.readOnly
}

func (l *lone) roundLimit() int { return leader.MaxRound }

// dropOldest deletes segments until so many more bytes fit, within the turn, so that the round's records
// are not refused. It keeps the reserve free, because moving the log's start is itself a write.
func (l *lone) dropOldest(now, bytes int64) {
	s, space := l.shard, l.store.Space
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
	full := l.shard.OutOfSpace()
	return full, full
}

// mayBufferAppends is false, because damage to the journal would then cost the only copy of a record.
func (l *lone) mayBufferAppends() bool { return false }

// afterAppend flushes a lazy log at once if the core demands that. Its core commits a batch as soon as it
// is written, so the responses could otherwise precede the flush of the generation's opening batch.
func (l *lone) afterAppend(now int64, _ appended) {
	l.noteFailure()
	s := l.shard
	if !s.Lazy() || !s.DemandsFlush() {
		return
	}
	s.RespondWithoutAck()
	l.flushNow(now)
}

// flush suspends the replica until the cycle's flush has ended, because it has nothing to do meanwhile.
// A simulation lets the flush block instead.
func (l *lone) flush() {
	switch {
	case l.failed != nil: // a second flush could succeed without writing the lost pages
	case !l.flushWanted():
	case l.store.Runner.Simulated():
		l.flushNow(l.shard.Now())
		l.deliver()
	default:
		l.awaitsFlush = true
		l.flushBegun = true
		l.startFlush()
	}
}

// flushNow performs a requested flush within the turn, and commits what it covers.
func (l *lone) flushNow(now int64) {
	// A poisoned log must return its error, even if it has nothing to flush.
	if l.failed == nil && (l.flushWanted() || l.log.poisoned()) {
		l.wake.MayBlock()
		l.endFlush(l.store.Flush(l.log.stored))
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
	l.shard.FlushFailed(l.shard.Now(), err)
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
	err := l.shard.Failure()
	if err == nil || l.failed != nil {
		return
	}
	l.failed = err
	l.pool.metrics.poisoned.Inc()
	l.log.opts.Logger.Error("flush failed; reopening the shard at its last flushed batch", "log", l.ref.Log, "shard", l.ref.Shard, "error", err)
}
