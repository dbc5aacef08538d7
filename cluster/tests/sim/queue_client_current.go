// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/client/simulate"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// extensionTick is how often a worker looks for claims to extend.
const extensionTick = contestAckWait / 16

// currentClient runs the core of this release's Go consumer. Events stand in for the consumer's goroutines, and
// the core's frames are translated for the session.
type currentClient struct {
	*competitor
	readerState
	core   *simulate.Buffer
	shards []*simulate.ConsumeShard

	jobs        map[deliveryKey]*heldJob
	waiting     []*heldJob // received, and neither passed to the application nor released
	extending   []*heldJob // their extensions by the application have no result
	unconfirmed []*heldJob // their settlements by the application have no result
	wasRefused  bool       // a broker has refused a frame of settlements, so the next ones may wait

	reader, sweeper, extender workerAlarm
	writers                   []workerAlarm // by the first shard of their lanes
}

// deliveryKey identifies a delivery among those of all shards and leaders.
type deliveryKey struct {
	shard          uint32
	generation, id uint64
}

// workerAlarm stands in for a goroutine that waits for a signal or a timer.
type workerAlarm struct {
	x   *competitor
	run func()
	at  time.Time // when it runs next; zero for never
}

// set makes it run no later than at, unless that is zero.
func (a *workerAlarm) set(at time.Time) {
	if at.IsZero() || (!a.at.IsZero() && !at.Before(a.at)) {
		return
	}
	a.at = at
	a.x.after(max(at.Sub(a.x.w.wall()), 0), func() {
		if a.at.Equal(at) {
			a.at = time.Time{}
			a.run()
		}
	})
}

func newCurrentClient(process *competitor) *currentClient {
	x := &currentClient{competitor: process, jobs: map[deliveryKey]*heldJob{}}
	x.reader = workerAlarm{x: process, run: x.advance}
	x.extender = workerAlarm{x: process, run: x.extendClaims}
	x.sweeper = workerAlarm{x: process, run: func() { x.sweeper.set(x.core.Sweep(x.w.wall())) }}
	x.core = simulate.NewBuffer(simulate.BufferConfig{
		MaxInFlight: x.credit, Bytes: x.bytes, Concurrency: 1, MaxSettling: x.maxSettling,
		DeferStarts: x.style == relay, Bounded: x.style == relay, StartWindow: x.startWindow, DeclineSuspects: x.declining,
		Backoff: func(int) time.Duration { return x.w.between(time.Millisecond, 100*time.Millisecond) },
	}, x)
	x.core.SetConcurrency(max(x.core.Concurrency(), x.concurrency())) // as Handle does
	x.core.SetHandled(x.style == handlerPool)
	for range x.c.drivers {
		added := x.core.AddShard()
		x.shards = append(x.shards, added)
		x.writers = append(x.writers, workerAlarm{x: process, run: func() {
			for _, l := range slices.Clone(x.lanes) { // a write may end its lane
				if l.first == added.ID() && l.core != nil {
					x.write(l)
				}
			}
		}})
	}
	return x
}

// These methods implement the core's shells.

func (x *currentClient) WakeReader()     { x.reader.set(x.w.wall()) }
func (x *currentClient) Clustered() bool { return x.c.lanes.clustered }

func (x *currentClient) WakeSweep() {
	if x.core.AckWait() > 0 { // as in the client, the sweep begins with the first lane
		x.sweeper.set(x.w.wall())
	}
}

func (l *competitorLane) WakeWriter() {
	x := l.x
	x.client.writers[l.first].set(x.w.wall().Add(x.w.between(0, x.linger)))
}

func (l *competitorLane) Unreadable(shard uint32, deliveryID uint64, err error) {
	x := l.x
	if h := x.client.jobs[deliveryKey{shard, x.session(shard).generation, deliveryID}]; !h.damaged {
		x.c.report(fmt.Errorf("%s cannot decode delivery %d of shard %d: %w", x.name, deliveryID, shard, err))
	}
	x.c.d.count("undecodable records")
	x.after(0, func() {
		if l.inUse() {
			l.fail()
		}
	})
}

// check reports an error with which the core would end its lane.
func (x *currentClient) check(err *code.Error) {
	if err != nil {
		x.c.report(fmt.Errorf("%s ends its lane: %w", x.name, err))
	}
}

func (x *currentClient) joined(l *competitorLane) {
	response := wire.Consumed{GroupID: l.sessions[0].joined.ID, AckWaitUs: uint64(contestAckWait.Microseconds())}
	var shards []uint32
	for _, s := range l.sessions {
		shards = append(shards, s.d.shardID)
		resets := s.joined.Resets + s.pretence.resets
		response.Shards = append(response.Shards, wire.Consuming{Shard: s.d.shardID, Resets: resets, Generation: s.generation})
		if s.pretence.forkAt != 0 {
			response.Forks = append(response.Forks, wire.ShardFork{Shard: s.d.shardID, Generation: forkGeneration})
		}
	}
	lane, err := x.core.Joined(shards, &response, l, x.w.wall())
	x.check(err)
	l.core, l.joinedAt, l.joinedStep = lane, x.w.now, x.w.steps
	lane.Start(x.w.wall())
}

// adopts reports whether a running job may take over its redelivery. Those of the queue workload never do.
func (x *currentClient) adopts() bool { return x.c.lanes.adopts && x.style == handlerPool }

// handled returns the claims that may be replaced by those of a redelivery.
func (x *currentClient) handled() (claims []*simulate.Claim) {
	if !x.adopts() {
		return nil
	}
	for _, h := range x.running {
		claims = append(claims, h.claim)
	}
	return claims
}

func (x *currentClient) disconnected(l *competitorLane) {
	if l.core != nil {
		l.core.Lost(x.handled())
	}
	x.waiting = slices.DeleteFunc(x.waiting, func(h *heldJob) bool { return h.session.lane == l })
}

func (x *currentClient) shardEnded(s *competitorSession) {
	s.lane.core.ShardEnded(s.d.shardID, x.handled())
	x.waiting = slices.DeleteFunc(x.waiting, func(h *heldJob) bool { return h.session == s })
}

// fail ends the consumer with an error, and then its lanes.
func (x *currentClient) fail() {
	x.core.Fail(code.New(code.Deleted, "the group was deleted"), "the consumer has ended")
	x.finishSettlements()
	for _, l := range x.lanes {
		x.disconnected(l)
	}
	x.core.Sweep(x.w.wall())
	x.c.report(x.checkFailed())
}

func (x *currentClient) finishSettlements() {
	x.core.Finished()
	x.c.report(x.checkResults())
}

// unsentShards returns the shards that have settlements which were never written, in no order.
func (x *currentClient) unsentShards() (shards []uint32) {
	for _, f := range x.core.Flights() {
		if f.Ticket == 0 {
			shards = append(shards, f.Shard)
		}
	}
	return shards
}

// awaitsSettlements reports whether a settlement has no result, and its shard has a lane.
func (x *currentClient) awaitsSettlements() bool {
	for _, f := range x.core.Flights() {
		if s := x.session(f.Shard); s != nil && s.lane.core != nil {
			return true
		}
	}
	return false
}

func (x *currentClient) groupChanged(s *competitorSession, resets uint32, ackWait int64) {
	if s.lane.core == nil {
		return
	}
	for _, h := range x.waiting {
		if h.session == s {
			h.recalled = true
			h.withdrawOffer()
		}
	}
	x.check(s.lane.core.GroupChanged(&wire.GroupChanged{Shard: s.d.shardID, Resets: resets + s.pretence.resets, AckWaitUs: uint64(ackWait)}))
}

// drain stops receiving. The application finishes the jobs that it has started, and releases the others.
func (x *currentClient) drain() {
	x.core.Drain()
	x.processBatch()
	for len(x.relayed) > 0 {
		x.dropRelayed(x.relayed[0])
	}
}

// receive passes a frame to the core.
func (x *currentClient) receive(f *jobFrame) {
	l := f.jobs[0].session.lane
	if !l.inUse() { // an earlier frame was damaged
		return
	}
	for _, h := range f.jobs {
		x.jobs[deliveryKey{f.Shard, f.Generation, h.HandOut}] = h
		h.arrivedStep, h.touchedAt = x.w.steps, x.w.now
	}
	every := commonStep
	if f.Offer {
		every = rareStep
	}
	if x.c.damages(every) {
		f.damage()
	}
	checked, err := simulate.CheckDelivery(&f.Messages)
	if err != nil {
		if !f.jobs[0].damaged {
			x.c.report(fmt.Errorf("%s refuses an intact frame: %w", x.name, err))
		}
		x.c.d.count("damaged frames")
		l.fail()
		return
	}
	if l.core.Serves(f.Shard) {
		x.waiting = append(x.waiting, f.jobs...)
	}
	l.bytes.received += int64(len(f.Batch))
	l.bytes.largest = max(l.bytes.largest, int64(len(f.Batch)))
	l.core.Deliver(checked, l.stalled, x.w.wall())
	l.stalled = 0
	x.followClaims()
	x.c.report(x.checkTakeOver(f))
	x.c.aim(l, every)
}

// jobOf returns the delivery that a claim would settle.
func (x *currentClient) jobOf(claim *simulate.Claim) *heldJob {
	claims, deliveryID := claim.Token()
	return x.jobs[deliveryKey{claims.Shard, claims.Generation, deliveryID}]
}

// followClaims notes the redeliveries that running handlers have taken over.
func (x *currentClient) followClaims() {
	for i, h := range x.running {
		next := x.jobOf(h.claim)
		if next == h {
			continue
		}
		if !next.isSameWork(h) {
			x.c.report(fmt.Errorf("Q1 %s would settle %s\nwith the result of %s", x.name, next.job, h.job))
		}
		x.c.d.count("claims that a running handler took over")
		next.claim, next.frozen, next.twin = h.claim, h.frozen, h.twin
		next.asked, next.started, next.continued = true, true, true
		h.next, x.running[i] = next, next
		x.stopWaiting(next)
	}
}

// extendClaims extends the claims of running jobs: as the client's Handle does, or else as an application would.
func (x *currentClient) extendClaims() {
	now := x.w.wall()
	for _, h := range x.running {
		if slices.Contains(x.extending, h) || h.claim.Deadline().Sub(now) > contestAckWait/2 {
			continue
		}
		x.extend(h, x.style == handlerPool, func(err *code.Error) {
			if err != nil && err.Code == code.NoLongerOwner {
				x.c.report(x.checkCancellation(h))
				x.after(0, func() { x.cancelHandler(h) })
			}
		})
	}
	if len(x.relayed) > 0 { // one may have waited too long
		x.advance()
	}
	if x.core.Out() > 0 {
		x.extender.set(now.Add(extensionTick))
	}
}

// extend extends a claim for the application. A handler names the duration.
func (x *currentClient) extend(h *heldJob, auto bool, done func(*code.Error)) *simulate.Extension {
	var d time.Duration
	if auto {
		d = contestAckWait
	}
	x.c.aim(h.session.lane, rareStep*2)
	if auto {
		x.c.aim(h.session.lane, rareStep, x.c.slowLane, x.c.forgetLane)
	}
	x.extending = append(x.extending, h)
	return x.core.Extend(h.claim, d, auto, x.w.wall(), func(err *code.Error) {
		x.extending = without(x.extending, h)
		if err == nil {
			x.c.report(x.checkDeadline(h))
		}
		done(err)
	})
}

// cancelHandler stops a job whose claim is lost, unless it has finished or taken over another claim.
func (x *currentClient) cancelHandler(h *heldJob) {
	i := slices.Index(x.running, h)
	if i < 0 {
		return
	}
	x.w.logf("%s has lost its claim of %d", x.name, h.Offset)
	x.running = slices.Delete(x.running, i, i+1)
	x.collected = without(x.collected, h)
	x.lastChange = x.w.now
	h.claim.Abandon()
	x.settle(h, group.Release)
	x.advance()
}

func (x *currentClient) advance() {
	x.endWaits()
	if x.core.Draining() {
		if len(x.running) == 0 && !x.awaitsSettlements() {
			x.exit()
		}
		return
	}
	now := x.w.wall()
	for _, s := range x.sessions() {
		if s.lane.core == nil {
			continue
		}
		// An exact reading lets the model demand that no job starts after its TTL, without a margin for the latency.
		s.lane.core.ShardTime(&wire.ShardTime{Shard: s.d.shardID, Now: x.c.d.now()}, now)
	}
	switch x.style {
	case handlerPool:
		x.feedHandlers()
	case batchLoop:
		x.collectBatch()
	case relay:
		x.relayJobs()
	}
}

func (x *currentClient) stopWaiting(h *heldJob) { x.waiting = without(x.waiting, h) }

// settleOps are the settlements that a worker uses.
var settleOps = map[group.Op]wire.SettleOp{
	group.Ack: wire.SettleAck, group.Nack: wire.SettleNack, group.Release: wire.SettleRelease, group.Postpone: wire.SettlePostpone,
}

func (x *currentClient) settle(h *heldJob, op group.Op) {
	if op == group.Nack && x.c.sharded() && x.w.chance(2) {
		h.reason = longReason
	}
	x.core.Settle(h.claim, simulate.Token{Op: settleOps[op], Reason: simulate.KeptReason(h.reason)})
	h.settledStep = x.w.steps
	x.unconfirmed = append(x.unconfirmed, h)
}

func (x *currentClient) nackInPanic(culprit *heldJob) {
	culprit.claim.Panicked = true
	x.core.NackPanicked(x.core.Panicked())
	x.relayed = nil // the end of the lanes releases those that were not nacked
}
