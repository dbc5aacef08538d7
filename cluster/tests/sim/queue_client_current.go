// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
	"margay.dev/client/simulate"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// currentClient runs the core of this release's Go consumer. Events stand in for the consumer's goroutines, and
// the core's frames are translated for the session.
type currentClient struct {
	*competitor
	core *simulate.Buffer

	jobs    map[deliveryKey]*heldJob
	waiting []*heldJob // received, and neither started nor released
	readers int        // handlers that wait for a job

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
		MaxInFlight: x.credit, Bytes: 1 << 20, Concurrency: x.handlers,
		Backoff: func(int) time.Duration { return x.w.between(time.Millisecond, 100*time.Millisecond) },
	}, x)
	x.core.SetHandled(true)
	for range x.c.drivers {
		id := x.core.AddShard().ID()
		x.writers = append(x.writers, workerAlarm{x: process, run: func() {
			for _, l := range slices.Clone(x.lanes) { // a write may end its lane
				if l.first == id && l.core != nil {
					x.write(l)
				}
			}
		}})
	}
	return x
}

// These methods implement the core's shells.

func (x *currentClient) WakeReader()     { x.reader.set(x.w.wall()) }
func (*currentClient) Declined()         {}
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
	l.x.c.report(fmt.Errorf("%s cannot decode delivery %d of shard %d: %w", l.x.name, deliveryID, shard, err))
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
		response.Shards = append(response.Shards, wire.Consuming{Shard: s.d.shardID, Resets: s.joined.Resets, Generation: s.generation})
	}
	lane, err := x.core.Joined(shards, &response, l, x.w.wall())
	x.check(err)
	l.core = lane
	lane.Start(x.w.wall())
}

// handled returns the claims whose handlers may take over a redelivery. The queue workload's handlers never do.
func (x *currentClient) handled() (claims []*simulate.Claim) {
	if !x.c.lanes.adopts {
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

func (x *currentClient) hasUnsent() bool {
	for _, f := range x.core.Flights() {
		if f.Ticket == 0 {
			return true
		}
	}
	return false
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
	if lane := s.lane.core; lane != nil {
		x.check(lane.GroupChanged(&wire.GroupChanged{Shard: s.d.shardID, Resets: resets, AckWaitUs: uint64(ackWait)}))
	}
}

func (x *currentClient) drain() { x.core.Drain() }

// receive passes jobs to the core, in as few frames as a broker could use.
func (x *currentClient) receive(jobs []*heldJob, offer bool) {
	for len(jobs) > 0 {
		n := 1
		for n < len(jobs) && jobs[n].sharesFrameWith(jobs[n-1]) {
			n++
		}
		if err := x.receiveFrame(jobs[:n], offer); err != nil {
			jobs[0].session.lane.Unreadable(jobs[0].session.d.shardID, jobs[0].HandOut, err)
		}
		jobs = jobs[n:]
	}
}

func (h *heldJob) sharesFrameWith(previous *heldJob) bool {
	consecutive := h.Offset == previous.Offset+1 && h.HandOut == previous.HandOut+1
	return consecutive && h.Prefetched == previous.Prefetched && h.OnDemand == previous.OnDemand
}

func (x *currentClient) receiveFrame(jobs []*heldJob, offer bool) error {
	first := jobs[0]
	s, l := first.session, first.session.lane
	f := wire.Messages{
		Shard: s.d.shardID, Generation: s.generation, Resets: first.resets, HandOut: first.HandOut,
		Offer: offer, Prefetched: first.Prefetched, OnDemand: first.OnDemand, Throttled: first.throttled,
	}
	builder := batch.NewBuilder(batch.Limits{})
	for i, h := range jobs {
		x.jobs[deliveryKey{f.Shard, f.Generation, h.HandOut}] = h
		f.Expiries = append(f.Expiries, wire.MessageExpiry{Index: uint32(i), At: h.Expires})
		if err := builder.Add(batch.Record{}); err != nil {
			return err
		}
	}
	records, err := builder.Build(0, 0, batch.None)
	if err != nil {
		return err
	}
	records.Assign(batch.Assigned{Sequence: 1, BaseOffset: first.Offset, Generation: 1})
	f.Batch = records
	checked, err := simulate.CheckDelivery(&f)
	if err != nil {
		return err
	}
	if l.core.Serves(f.Shard) {
		x.waiting = append(x.waiting, jobs...)
	}
	l.core.Deliver(checked, l.stalled, x.w.wall())
	l.stalled = 0
	x.followClaims()
	return nil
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
		if next.job != h.job {
			x.c.report(fmt.Errorf("Q1 %s would settle %s\nwith the result of %s", x.name, next.job, h.job))
		}
		x.c.d.count("claims that a running handler took over")
		next.claim, next.frozen = h.claim, h.frozen
		next.asked, next.started, next.continued = true, true, true
		h.next, x.running[i] = next, next
		x.stopWaiting(next)
	}
}

// extendClaims extends the claims of running jobs, as the client's Handle does.
func (x *currentClient) extendClaims() {
	now := x.w.wall()
	for _, h := range x.running {
		if h.extending || h.claim.Deadline().Sub(now) > contestAckWait/2 || h.claim.Awaited(now) {
			continue
		}
		h.extending = true
		x.core.Extend(h.claim, 0, true, now, func(err *code.Error) {
			h.extending = false
			if err == nil {
				x.c.d.count("extended claims")
			} else if err.Code == code.NoLongerOwner {
				x.after(0, func() { x.cancelHandler(h) })
			}
		})
	}
	if len(x.running) > 0 {
		x.extender.set(now.Add(contestAckWait / 8))
	}
}

// cancelHandler stops a job whose claim is lost, unless it has finished or taken over another claim.
func (x *currentClient) cancelHandler(h *heldJob) {
	i := slices.Index(x.running, h)
	if i < 0 {
		return
	}
	x.w.logf("%s has lost its claim of %d", x.name, h.Offset)
	x.running = slices.Delete(x.running, i, i+1)
	x.lastChange = x.w.now
	h.claim.Abandon()
	x.settle(h, group.Release)
	x.advance()
}

func (x *currentClient) advance() {
	for ; x.readers > 0; x.readers-- {
		x.core.EndWait()
	}
	if x.closing {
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
	for len(x.running) < x.handlers {
		claim := new(simulate.Claim)
		if !x.core.Pull(now, claim, new(simulate.Record)) {
			break
		}
		h := x.jobOf(claim)
		h.claim = claim
		x.stopWaiting(h)
		x.run(h)
	}
	for ; len(x.running)+x.readers < x.handlers; x.readers++ {
		x.reader.set(x.core.BeginWait(now))
	}
}

func (x *currentClient) stopWaiting(h *heldJob) {
	x.waiting = slices.DeleteFunc(x.waiting, func(y *heldJob) bool { return y == h })
}

// settleOps are the settlements that a worker uses.
var settleOps = map[group.Op]wire.SettleOp{
	group.Ack: wire.SettleAck, group.Nack: wire.SettleNack, group.Release: wire.SettleRelease, group.Postpone: wire.SettlePostpone,
}

func (x *currentClient) settle(h *heldJob, op group.Op) {
	x.core.Settle(h.claim, simulate.Token{Op: settleOps[op], Reason: h.reason})
}

func (x *currentClient) nackInPanic(culprit *heldJob) {
	culprit.claim.Panicked = true
	x.core.NackPanicked(true)
}

// write sends the core's frames.
func (x *currentClient) write(l *competitorLane) {
	if l.core.Overdue(x.w.wall()) { // as in the client, a Leave without a response ends the lane
		l.fail()
		return
	}
	frames, at := l.core.Gather(nil, x.w.wall())
	x.writers[l.first].set(at)
	for len(frames) > 0 {
		h, err := wire.ParseHeader([wire.HeaderSize]byte(frames))
		if err == nil {
			err = x.send(l, h, frames[wire.HeaderSize:][:h.Size])
		}
		if err != nil {
			x.c.report(fmt.Errorf("%s sends a bad frame: %w", x.name, err))
			return
		}
		frames = frames[wire.HeaderSize+h.Size:]
	}
}

func (x *currentClient) send(l *competitorLane, h wire.Header, body []byte) error {
	if h.Type == wire.TypeLeave {
		l.close()
		return nil
	}
	var (
		flow   wire.Flow
		settle wire.Settle
		extend wire.Extend
	)
	frame := map[wire.Type]wire.Frame{wire.TypeFlow: &flow, wire.TypeSettle: &settle, wire.TypeExtend: &extend}[h.Type]
	if frame == nil {
		return fmt.Errorf("unexpected type %s", h.Type)
	}
	if err := wire.ParseFrame(h, frame, body); err != nil {
		return err
	}
	switch {
	case h.Type == wire.TypeSettle:
		x.sendSettle(l, h.Corr, &settle)
	case h.Type == wire.TypeExtend:
		x.sendExtend(l, h.Corr, &extend)
	case flow.HasStartWindow: // else it is a receipt, which only a slow link needs
		capacity := x.handlers
		if flow.HasCapacity {
			capacity = int(flow.Capacity)
		}
		l.flow(int(flow.MaxInFlight), int(flow.StartWindow), capacity)
		x.c.report(x.checkCredit())
	}
	return nil
}

func (x *currentClient) sendSettle(l *competitorLane, corr uint64, f *wire.Settle) {
	var jobs []*heldJob
	var positions []wire.SettleFailed // each job's position in the frame
	for i, run := range f.Runs {
		for k := range run.Count {
			h := x.jobs[deliveryKey{f.Shard, f.Generation, run.HandOut + uint64(k)}]
			h.reason = run.Reason
			for op, onWire := range settleOps {
				if onWire == run.Op {
					h.op = op
				}
			}
			if !h.started && h.Expires != 0 && h.Expires <= x.c.d.now() {
				x.c.d.count("jobs that expired at a worker")
			}
			x.stopWaiting(h)
			jobs = append(jobs, h)
			positions = append(positions, wire.SettleFailed{Run: uint32(i), Index: k})
		}
	}
	l.unanswered++
	x.session(f.Shard).settle(jobs, func(a shard.Answer) {
		l.unanswered--
		var response wire.Settled
		for _, failed := range a.Failed {
			at := positions[failed.Index]
			at.Code = failed.Code
			response.Failed = append(response.Failed, at)
		}
		if a.Err != nil {
			x.check(l.core.Refused(corr, a.Err, x.w.wall()))
		} else {
			x.check(l.core.Settled(corr, &response))
		}
		x.core.Finished()
	})
}

func (x *currentClient) sendExtend(l *competitorLane, corr uint64, f *wire.Extend) {
	var jobs []*heldJob
	for _, t := range f.Tokens {
		h := x.jobs[deliveryKey{f.Shard, f.Generation, t.HandOut}]
		h.asked = true
		h.demanded = h.demanded || x.hasHandlerFor(h)
		jobs = append(jobs, h)
	}
	l.unanswered++
	x.session(f.Shard).extend(jobs, func(a shard.Answer) {
		l.unanswered--
		if a.Err != nil {
			x.check(l.core.Refused(corr, a.Err, x.w.wall()))
			return
		}
		var response wire.Extended
		for _, failed := range a.Failed {
			x.c.d.count("refused starts")
			x.stopWaiting(jobs[failed.Index])
			response.Failed = append(response.Failed, wire.ExtendFailed{Index: uint32(failed.Index), Code: failed.Code})
		}
		x.check(l.core.Extended(corr, &response, x.w.wall()))
	})
}

// hasHandlerFor reports whether a handler is free, and no other job of the lane has been demanded for it. A handler
// may turn to another lane if a broker is late. hasHandlerFor must not ask the core, which it checks.
func (x *currentClient) hasHandlerFor(h *heldJob) bool {
	busy := len(x.running)
	for _, other := range x.waiting {
		if other != h && other.demanded && other.session.lane == h.session.lane {
			busy++
		}
	}
	return busy < x.handlers
}
