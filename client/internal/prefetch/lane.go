// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"slices"
	"time"

	"margay.dev/client/internal/settle"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Correlation ids of a consume lane. Settlements use ids below CorrConsume, and extensions ids above CorrExtend.
const (
	CorrConsume uint64 = 1<<62 + iota
	CorrLeave
	CorrExtend
)

// Shard is a consumer's state in one shard.
type Shard struct {
	id         uint32
	lane       *Lane     // nil while there is none
	joined     time.Time // when it last got a lane
	claims     settle.Claims
	fork       uint64        // first generation whose messages may reuse offsets, or 0
	ackWait    time.Duration // 0 until the shard is first joined
	arrived    uint64        // the highest delivery number that this lane has read
	clock      shardClock
	extensions []*Extension // requests that are still to be sent
	// losingSince is when its throttled deliveries began to find no handler, or zero. See turn.go.
	losingSince time.Time
	// kept holds, by offset, the messages in progress whose claims were lost with a lane. See keep.
	kept map[uint64]*Claim
}

// ID returns the shard's number.
func (s *Shard) ID() uint32 { return s.id }

// HasLane reports whether a lane serves the shard.
func (s *Shard) HasLane() bool { return s.lane != nil }

// WasJoined reports whether a lane has ever served the shard.
func (s *Shard) WasJoined() bool { return !s.joined.IsZero() }

// Claims returns what the shard's latest join has reported.
func (s *Shard) Claims() settle.Claims { return s.claims }

// LaneShell runs a [Lane]. Its methods must neither block nor call the [Buffer].
type LaneShell interface {
	// WakeWriter asks for a call of [Lane.Gather].
	WakeWriter()
	// Unreadable reports records that cannot be decoded. The shell must end the lane.
	Unreadable(shard uint32, deliveryID uint64, err error)
}

// Lane is a consumer's state on one consume lane.
type Lane struct {
	b      *Buffer
	shell  LaneShell
	shards []*Shard
	parted bool // a shard has left, so unexpected responses are tolerated

	awake    bool     // the writer has been woken and has not looked yet
	limit    uint32   // the in-flight limit last sent to the broker
	capacity capacity // the capacity last sent to the broker
	flowOwed bool     // the broker waits for a Flow after a GroupChanged

	leaving  bool
	leaveBy  time.Time // when to leave even if settlements are pending
	leaveOut bool      // Leave is written

	extends uint64 // Extend frames so far
	asked   []extendFrame
	starts  laneStarts
	transit transit
	bytes   laneBytes
	turn    laneTurn
}

// Joined takes a broker's response to the join of the given shards. The lane is unused until [Lane.Start].
func (b *Buffer) Joined(shards []uint32, ok *wire.Consumed, shell LaneShell, now time.Time) (*Lane, *code.Error) {
	ackWait, err := parseAckWait(ok.AckWaitUs)
	if err != nil {
		return nil, err
	}
	l := &Lane{b: b, shell: shell, transit: transit{receiptAt: now}}
	for _, id := range shards {
		i := slices.IndexFunc(ok.Shards, func(c wire.Consuming) bool { return c.Shard == id })
		if i < 0 {
			return nil, code.New(code.Protocol, "consume: the response omits shard %d", id)
		}
		s := b.shards[id]
		s.claims = settle.Claims{Shard: id, Group: ok.GroupID, Resets: ok.Shards[i].Resets, Generation: ok.Shards[i].Generation}
		s.ackWait = ackWait
		s.arrived = 0
		s.clock = shardClock{} // another leader's time may be behind
		s.fork = 0
		if at := slices.IndexFunc(ok.Forks, func(f wire.ShardFork) bool { return f.Shard == id }); at >= 0 {
			s.fork = ok.Forks[at].Generation
		}
		l.shards = append(l.shards, s)
	}
	b.updateAckWait()
	return l, nil
}

func parseAckWait(us uint64) (time.Duration, *code.Error) {
	ackWait := time.Duration(us) * time.Microsecond
	if ackWait <= 0 {
		return 0, code.New(code.Protocol, "consume: invalid ack wait of %d µs", us)
	}
	return ackWait, nil
}

// Start makes the lane serve its shards.
func (l *Lane) Start(now time.Time) {
	b := l.b
	b.lanes = append(b.lanes, l)
	for _, s := range l.shards {
		s.lane, s.joined = l, now
		b.book.Up(s.id)
	}
	b.wakeWriters()
}

// Shards returns the shards that the lane serves. The caller must not modify the slice.
func (l *Lane) Shards() []*Shard { return l.shards }

// Serves reports whether a shard is one of the lane's.
func (l *Lane) Serves(shard uint32) bool { return l.shard(shard) != nil }

// shard returns a shard that the lane serves, or nil. A frame may concern one that has just ended.
func (l *Lane) shard(id uint32) *Shard {
	if int64(id) < int64(len(l.b.shards)) && l.b.shards[id].lane == l {
		return l.b.shards[id]
	}
	return nil
}

func (l *Lane) wakeWriter() {
	if !l.awake {
		l.awake = true
		l.shell.WakeWriter()
	}
}

// Delivery is a Messages frame whose records have been checked.
type Delivery struct{ d *delivery }

// CheckDelivery checks the records of a frame. It reads every byte and touches no [Buffer], so the caller
// needs no lock.
func CheckDelivery(f *wire.Messages) (Delivery, error) {
	d := &delivery{
		claims: settle.Claims{Shard: f.Shard, Resets: f.Resets, Generation: f.Generation}, first: f.HandOut,
		attempts: f.Attempts, expiries: f.Expiries, bytes: int64(len(f.Batch)), offer: f.Offer, onDemand: f.OnDemand,
		throttled: f.Throttled,
	}
	if f.Prefetched {
		d.start = startUnrequested
	}
	var err error
	if f.Slice {
		d.slice, err = batch.CheckSlice(f.Batch)
	} else {
		d.batch, err = batch.CheckStored(f.Batch)
	}
	if err != nil {
		return Delivery{}, code.New(code.CorruptBatch, "decode messages of shard %d from delivery %d: %w", f.Shard, f.HandOut, err)
	}
	d.end = d.count()
	d.last = d.first + uint64(d.end) - 1
	return Delivery{d}, nil
}

// Deliver takes a delivery. stall is the longest time without progress while its frame arrived.
func (l *Lane) Deliver(checked Delivery, stall time.Duration, now time.Time) {
	d := checked.d
	l.bytes.received += d.bytes // in the same step as enqueue, or the writer would grant them again
	defer l.grantBytes(now)
	s := l.shard(d.claims.Shard)
	if s == nil {
		return
	}
	d.lane, d.shard, d.claims.Group = l, s, s.claims.Group
	d.at, d.arrived, d.wait = now, now, s.ackWait
	l.b.noteThrottle(d.throttled)
	if l.arrived(d, stall) {
		l.b.enqueue(d)
	}
}

// Settled processes the response to a Settle frame. An error ends the lane.
func (l *Lane) Settled(corr uint64, f *wire.Settled) *code.Error {
	l.wakeWriter()
	owed, err := l.b.book.Settled(corr, f.Failed)
	if !owed {
		return l.notOwed(corr)
	}
	return err
}

// Refused processes the refusal of a whole Settle or Extend frame. An error ends the lane.
func (l *Lane) Refused(corr uint64, err *code.Error, now time.Time) *code.Error {
	if corr > CorrExtend {
		return l.extensionsRefused(corr, err, now)
	}
	l.wakeWriter()
	if owed := l.b.book.Refused(corr, err, now); !owed {
		return l.notOwed(corr)
	}
	if err.Code == code.ReadOnly {
		// A job that started now could not be settled, and would run again at the new site. The broker delivers
		// nothing more until the mode is lifted.
		l.b.release(l.b.queue.drop(func(d *delivery) bool { return d.lane == l })...)
		l.b.shell.WakeReader() // it may have waited for the start of one of them
	}
	return nil
}

// notOwed returns the error for an unexpected response, or nil if it may concern a shard that has left.
func (l *Lane) notOwed(corr uint64) *code.Error {
	if l.parted {
		return nil
	}
	return code.New(code.Protocol, "consume lane: response to unknown request %d", corr)
}

// GroupChanged adopts a shard's new ack wait and releases its buffered messages, which the broker
// redelivers if the change allows. Messages in progress are not affected. An error ends the lane.
func (l *Lane) GroupChanged(f *wire.GroupChanged) *code.Error {
	ackWait, err := parseAckWait(f.AckWaitUs)
	if err != nil {
		return err
	}
	b, s := l.b, l.shard(f.Shard)
	if s == nil {
		return nil
	}
	s.ackWait = ackWait
	l.flowOwed = true
	b.updateAckWait()
	b.declineOffer(s)
	for _, d := range b.queue.drop(func(d *delivery) bool { return d.shard == s }) {
		if d.claims.Resets == f.Resets { // a reset has ended the other claims
			b.release(d)
		}
	}
	b.wakeWriters()
	return nil
}

// Leave ends the lane cleanly, releasing its messages, once pending settlements are confirmed or
// refused, or until has passed.
func (l *Lane) Leave(until time.Time) {
	if !l.leaving || until.Before(l.leaveBy) {
		l.leaving, l.leaveBy = true, until
		l.b.queue.drop(func(d *delivery) bool { return d.lane == l })
		l.wakeWriter()
	}
}

// Leaving reports whether [Lane.Leave] was called.
func (l *Lane) Leaving() bool { return l.leaving }

// Overdue reports whether the response to Leave is late.
func (l *Lane) Overdue(now time.Time) bool { return l.leaveOut && !now.Before(l.leaveBy) }

// Lost records that the lane has ended. The handled messages adopt their new claims if they are redelivered.
func (l *Lane) Lost(handled []*Claim) {
	b := l.b
	b.lanes = slices.DeleteFunc(b.lanes, func(other *Lane) bool { return other == l })
	for _, s := range l.shards {
		l.detach(s, handled)
		b.book.Lost(s.id)
	}
	l.shards, l.starts = nil, laneStarts{}
	l.endTurn()
	b.wakeWriters()
}

// ShardEnded is like [Lane.Lost] for one of the lane's shards. Responses to its settlements may still arrive.
func (l *Lane) ShardEnded(shard uint32, handled []*Claim) {
	s := l.b.shards[shard]
	l.shards = slices.DeleteFunc(slices.Clone(l.shards), func(other *Shard) bool { return other == s })
	l.parted = true
	l.detach(s, handled)
	l.b.book.Down(shard)
	l.b.wakeWriters()
}

// detach discards a shard's buffered messages, which the broker redelivers.
func (l *Lane) detach(s *Shard, handled []*Claim) {
	s.lane = nil
	s.keep(handled)
	l.b.queue.drop(func(d *delivery) bool { return d.shard == s })
	l.requeueExtensions(s)
	l.b.shell.WakeReader() // it may be waiting for a start that no response will record
}
