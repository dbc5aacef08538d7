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
	lane *simulate.ConsumeLane // nil until the session has joined

	jobs    map[deliveryKey]*heldJob
	waiting []*heldJob // received, and neither started nor released
	readers int        // handlers that wait for a job

	reader, writer, sweeper workerAlarm
}

// deliveryKey identifies a delivery among those of all leaders.
type deliveryKey struct{ generation, id uint64 }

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
	x.writer = workerAlarm{x: process, run: x.write}
	x.sweeper = workerAlarm{x: process, run: func() { x.sweeper.set(x.core.Sweep(x.w.wall())) }}
	x.core = simulate.NewBuffer(simulate.BufferConfig{
		MaxInFlight: x.credit, Bytes: 1 << 20, Concurrency: x.handlers,
		Backoff: func(int) time.Duration { return x.w.between(time.Millisecond, 100*time.Millisecond) },
	}, x)
	x.core.SetHandled(true)
	x.core.AddShard()
	return x
}

// These methods implement the core's shells.

func (x *currentClient) WakeReader()   { x.reader.set(x.w.wall()) }
func (x *currentClient) WakeWriter()   { x.writer.set(x.w.wall().Add(x.w.between(0, x.linger))) }
func (*currentClient) Declined()       {}
func (*currentClient) Clustered() bool { return false }

func (x *currentClient) WakeSweep() {
	if x.core.AckWait() > 0 { // as in the client, the sweep begins with the first lane
		x.sweeper.set(x.w.wall())
	}
}

func (x *currentClient) Unreadable(_ uint32, deliveryID uint64, err error) {
	x.c.report(fmt.Errorf("%s cannot decode delivery %d: %w", x.name, deliveryID, err))
}

// check reports an error with which the core would end its lane.
func (x *currentClient) check(err *code.Error) {
	if err != nil {
		x.c.report(fmt.Errorf("%s ends its lane: %w", x.name, err))
	}
}

func (x *currentClient) joined(j *group.Joined) {
	response := wire.Consumed{
		GroupID: j.ID, AckWaitUs: uint64(contestAckWait.Microseconds()),
		Shards: []wire.Consuming{{Resets: j.Resets, Generation: x.session.generation}},
	}
	lane, err := x.core.Joined([]uint32{0}, &response, x, x.w.wall())
	x.check(err)
	x.lane = lane
	lane.Start(x.w.wall())
}

func (x *currentClient) disconnected() {
	if x.lane != nil {
		x.lane.Lost(nil)
	}
	x.lane, x.waiting = nil, nil
}

func (x *currentClient) buffered() []*heldJob { return x.waiting }

func (x *currentClient) pending() (unsent, unconfirmed bool) {
	flights := x.core.Flights()
	for _, f := range flights {
		unsent = unsent || f.Ticket == 0
	}
	return unsent, len(flights) > 0
}

func (x *currentClient) groupChanged(resets uint32, ackWait int64) {
	if x.lane != nil {
		x.check(x.lane.GroupChanged(&wire.GroupChanged{Resets: resets, AckWaitUs: uint64(ackWait)}))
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
			x.Unreadable(0, jobs[0].HandOut, err)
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
	f := wire.Messages{
		Generation: x.session.generation, Resets: first.resets, HandOut: first.HandOut,
		Offer: offer, Prefetched: first.Prefetched, OnDemand: first.OnDemand, Throttled: first.throttled,
	}
	builder := batch.NewBuilder(batch.Limits{})
	for i, h := range jobs {
		x.jobs[deliveryKey{f.Generation, h.HandOut}] = h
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
	x.waiting = append(x.waiting, jobs...)
	x.lane.Deliver(checked, 0, x.w.wall())
	return nil
}

func (x *currentClient) advance() {
	for ; x.readers > 0; x.readers-- {
		x.core.EndWait()
	}
	if x.closing {
		if _, unconfirmed := x.pending(); len(x.running) == 0 && (x.lane == nil || !unconfirmed) {
			x.exit()
		}
		return
	}
	now := x.w.wall()
	if x.lane != nil {
		// An exact reading lets the model demand that no job starts after its TTL, without a margin for the latency.
		x.lane.ShardTime(&wire.ShardTime{Now: x.c.d.now()}, now)
	}
	for len(x.running) < x.handlers {
		claim := new(simulate.Claim)
		if !x.core.Pull(now, claim, new(simulate.Record)) {
			break
		}
		claims, deliveryID := claim.Token()
		h := x.jobs[deliveryKey{claims.Generation, deliveryID}]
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
func (x *currentClient) write() {
	if x.lane == nil {
		return
	}
	frames, at := x.lane.Gather(nil, x.w.wall())
	x.writer.set(at)
	for len(frames) > 0 {
		h, err := wire.ParseHeader([wire.HeaderSize]byte(frames))
		if err == nil {
			err = x.send(h, frames[wire.HeaderSize:][:h.Size])
		}
		if err != nil {
			x.c.report(fmt.Errorf("%s sends a bad frame: %w", x.name, err))
			return
		}
		frames = frames[wire.HeaderSize+h.Size:]
	}
}

func (x *currentClient) send(h wire.Header, body []byte) error {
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
		x.sendSettle(h.Corr, &settle)
	case h.Type == wire.TypeExtend:
		x.sendExtend(h.Corr, &extend)
	case flow.HasStartWindow: // else it is a receipt, which only a slow link needs
		capacity := x.handlers
		if flow.HasCapacity {
			capacity = int(flow.Capacity)
		}
		x.session.flow(int(flow.MaxInFlight), int(flow.StartWindow), capacity)
	}
	return nil
}

func (x *currentClient) sendSettle(corr uint64, f *wire.Settle) {
	var jobs []*heldJob
	var positions []wire.SettleFailed // each job's position in the frame
	for i, run := range f.Runs {
		for k := range run.Count {
			h := x.jobs[deliveryKey{f.Generation, run.HandOut + uint64(k)}]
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
	x.session.settle(jobs, func(a shard.Answer) {
		var response wire.Settled
		for _, failed := range a.Failed {
			at := positions[failed.Index]
			at.Code = failed.Code
			response.Failed = append(response.Failed, at)
		}
		if a.Err != nil {
			x.check(x.lane.Refused(corr, a.Err, x.w.wall()))
		} else {
			x.check(x.lane.Settled(corr, &response))
		}
		x.core.Finished()
	})
}

func (x *currentClient) sendExtend(corr uint64, f *wire.Extend) {
	var jobs []*heldJob
	for _, t := range f.Tokens {
		h := x.jobs[deliveryKey{f.Generation, t.HandOut}]
		h.asked = true
		h.demanded = h.demanded || x.hasHandlerFor(h)
		jobs = append(jobs, h)
	}
	x.session.extend(jobs, func(a shard.Answer) {
		if a.Err != nil {
			x.check(x.lane.Refused(corr, a.Err, x.w.wall()))
			return
		}
		var response wire.Extended
		for _, failed := range a.Failed {
			x.c.d.count("refused starts")
			x.stopWaiting(jobs[failed.Index])
			response.Failed = append(response.Failed, wire.ExtendFailed{Index: uint32(failed.Index), Code: failed.Code})
		}
		x.check(x.lane.Extended(corr, &response, x.w.wall()))
	})
}

// hasHandlerFor reports whether a handler is free, and no other job has been demanded for it. It must not ask the
// core, which it checks.
func (x *currentClient) hasHandlerFor(h *heldJob) bool {
	busy := len(x.running)
	for _, other := range x.waiting {
		if other != h && other.demanded {
			busy++
		}
	}
	return busy < x.handlers
}
