// SPDX-License-Identifier: Apache-2.0

package client

import (
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/wave"
	"margay.dev/wire/wait"
)

// The batches of a [sharedLane]'s shards are written by one goroutine, its sender:
//
//  1. A shard that has a batch to write offers its stream. An open batch waits for the next wave, and grows
//     meanwhile. A batch that gains nothing by waiting is urgent.
//  2. The [wave.Gate] decides when the wave leaves. Only that, or an urgent batch, wakes the sender.
//  3. The sender gives each offered stream a turn: it takes the stream's batches, and copies their frames
//     into one buffer. It holds publishStream.writing meanwhile.
//  4. It writes the buffer without holding a lock. If the write blocks, a shard can still time out, or leave
//     for another broker. That is why large batches are copied too: the other broker's acknowledgement
//     would recycle their bytes during the write.
//
// The order of the locks is publishStream.writing, lane.mu, sharedLane.mu.

const (
	// An open batch of ampleRecords or ampleBytes is urgent. Its fixed cost no longer matters, and the
	// client can fill the next while the broker stores it.
	ampleRecords, ampleBytes = 256, 256 << 10
	// writeBytes is the size from which the sender writes its buffer, and from which a turn ends.
	writeBytes = 256 << 10
)

// turn says who takes a stream's batches, and why.
type turn uint8

const (
	urgentTurn turn = iota // the sender, outside a wave
	waveTurn               // the sender, for a wave
	ownTurn                // lane.run, on a lane that no other shard uses
)

// waves is the state of a shared lane's sender. sharedLane.mu guards the fields that are not atomic.
type waves struct {
	wake  chan struct{} // capacity 1
	timer *time.Timer

	waiting atomic.Int64 // records added since the last wave began
	target  atomic.Int64 // the value of waiting at which the gate must be checked

	gate    wave.Gate
	offered [ownTurn][]*publishStream // by the turn that they wait for
	alarm   time.Time                 // when the timer fires; zero if it is stopped
}

// rider is a stream's part in the waves of its shared lane.
type rider struct {
	offered [ownTurn]bool // the stream waits for a turn of that kind; guarded by lane.mu
	shard   wave.Shard    // guarded by sharedLane.mu

	// The rest is owned by the sender.
	items   []*item // the batches of the current turn
	ticket  uint64  // the batch that was last taken for a wave
	records int     // the records of that batch
}

// sharedStream returns the lane's stream if a sender writes it, and otherwise nil. The caller holds mu.
func (l *lane) sharedStream() *publishStream {
	if s := l.health.stream; s != nil && s.shared != nil {
		return s
	}
	return nil
}

// urgent reports whether the next batch need not wait for a wave. The caller holds mu.
func (l *lane) urgent() bool {
	if lineOf(l).Unwritten() > 0 || l.ended {
		return true
	}
	return l.open != nil && (l.open.count >= ampleRecords || l.open.charged >= ampleBytes)
}

// offer is step 1. If the line's window is full, a response offers the stream again. The caller holds mu.
func (l *lane) offer(s *publishStream, now time.Time) {
	kind := waveTurn
	if l.urgent() {
		kind = urgentTurn
	}
	if s.rider.offered[kind] || !l.mayTake(now) || l.mustPace(s, now) {
		return
	}
	s.rider.offered[kind] = true
	t := s.shared
	t.mu.Lock()
	defer t.mu.Unlock()
	t.offered[kind] = append(t.offered[kind], s)
	switch {
	case len(t.offered[kind]) > 1:
	case kind == urgentTurn:
		wait.Signal(t.wake)
	default:
		t.review(now)
	}
}

// hurry makes the wave that will take f leave early.
func (l *lane) hurry(f *flight) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.sharedStream(); s != nil && l.open == f {
		t := s.shared
		t.mu.Lock()
		defer t.mu.Unlock()
		t.gate.Hurry()
		t.review(time.Now())
	}
}

// noteRecord counts a record that one of the shards has taken.
func (t *sharedLane) noteRecord(now time.Time) {
	if t.waiting.Add(1) >= t.target.Load() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.review(now)
	}
}

// review wakes the sender if a wave may leave. The caller holds mu.
func (t *sharedLane) review(now time.Time) {
	if leave := t.checkGate(now); leave {
		wait.Signal(t.wake)
	}
}

// checkGate reports whether a wave may leave. If not, it sets the target and the timer. The caller holds mu.
func (t *sharedLane) checkGate(now time.Time) (leave bool) {
	v := t.gate.Check(now, int(t.waiting.Load()))
	target := int64(math.MaxInt64)
	if v.Records > 0 {
		target = int64(v.Records)
	}
	if t.target.Store(target); t.waiting.Load() >= target { // the last record may have seen the previous target
		return t.checkGate(now)
	}
	if len(t.offered[waveTurn]) == 0 {
		v = wave.Verdict{}
	}
	switch {
	case v.At.Equal(t.alarm):
	case v.At.IsZero():
		t.timer.Stop()
	default:
		t.timer.Reset(v.At.Sub(now))
	}
	t.alarm = v.At
	return v.Leave
}

// sender is the state that only a shared lane's sender uses.
type sender struct {
	*sharedLane
	compression Compression
	streams     []*publishStream // those whose turn it is
	taken       []*publishStream // those whose batches are in the current write
	crowded     bool             // the last turns were those of several streams
}

// run sends until the lane ends.
func (x *sender) run() {
	defer x.timer.Stop()
	for {
		select {
		case <-x.wake:
		case <-x.timer.C:
		case <-x.ended:
			return
		}
		x.mu.Lock()
		x.alarm = time.Time{} // the timer may have fired
		concurrent := x.crowded || len(x.pending) > 0
		x.mu.Unlock()
		if concurrent {
			runtime.Gosched() // the other runnable callers add their records, which then share the write
		}
		if err := x.sendOffered(); err != nil {
			x.end(err)
			return
		}
	}
}

// sendOffered sends the urgent batches, and a wave if one may leave.
func (x *sender) sendOffered() error {
	x.mu.Lock()
	x.streams, x.offered[urgentTurn] = x.offered[urgentTurn], x.streams
	x.mu.Unlock()
	if err := x.sendTurns(urgentTurn); err != nil {
		return err
	}
	if began := x.beginWave(); !began {
		return nil
	}
	err := x.sendTurns(waveTurn)
	x.mu.Lock()
	defer x.mu.Unlock()
	x.gate.End()
	x.review(time.Now())
	return err
}

// beginWave is step 2.
func (x *sender) beginWave() (began bool) {
	roundTrip := x.conn.RoundTrip()
	x.mu.Lock()
	defer x.mu.Unlock()
	now := time.Now()
	if leave := x.checkGate(now); !leave {
		return false
	}
	x.gate.Begin(now, roundTrip)
	x.waiting.Store(0)
	x.streams, x.offered[waveTurn] = x.offered[waveTurn], x.streams
	return true
}

// sendTurns takes steps 3 and 4 for x.streams, and empties that list.
func (x *sender) sendTurns(kind turn) error {
	if len(x.streams) == 0 {
		return nil
	}
	x.crowded = len(x.streams) > 1
	limit := int64(writeBytes)
	if x.compression != NoCompression {
		limit = batchBytes * int64(runtime.GOMAXPROCS(0)) // a full batch for each core
	}
	var size int64
	for i, s := range x.streams {
		s.writing.Lock()
		s.rider.items = s.l.takeTurn(s, kind)
		if len(s.rider.items) == 0 {
			s.writing.Unlock()
		} else {
			x.taken = append(x.taken, s)
			size += chargeOf(s.rider.items)
		}
		if size >= limit || (len(x.taken) > 0 && i == len(x.streams)-1) {
			if err := x.write(); err != nil {
				return err
			}
			size = 0
		}
	}
	clear(x.streams)
	x.streams = x.streams[:0]
	return nil
}

func chargeOf(items []*item) (size int64) {
	for _, it := range items {
		size += it.Value.charged
	}
	return size
}

// takeTurn returns the batches that the sender writes now. The caller holds s.writing.
func (l *lane) takeTurn(s *publishStream, kind turn) []*item {
	l.mu.Lock()
	defer l.mu.Unlock()
	s.rider.offered[kind] = false
	if s.failed() {
		return nil
	}
	if s.draining() || l.fatal != nil || l.withholds() {
		l.wakeRun() // it offers the stream again if the batches stay on it
		return nil
	}
	now := time.Now()
	items := l.take(s, kind, now)
	if s.move.blocked {
		l.wakeRunBy(now.Add(reservePoll))
	}
	return items
}

// waveBuffers holds buffers (*[]byte) for frames, so that an idle sender has none.
var waveBuffers = sync.Pool{New: func() any { return new([]byte) }}

// write encodes the batches of x.taken, releases those streams, and writes the frames.
func (x *sender) write() error {
	x.compress()
	buf := waveBuffers.Get().(*[]byte)
	defer waveBuffers.Put(buf)
	*buf = (*buf)[:0]
	for _, s := range x.taken {
		var err error
		if *buf, err = s.l.write(s, s.rider.items, *buf); err != nil {
			s.fail(err)
		}
		s.rider.items = nil
		s.writing.Unlock()
	}
	x.conn.Asked()
	if err := x.lane.Write(*buf); err != nil {
		return err
	}
	now := time.Now()
	for _, s := range x.taken {
		s.l.written(s, now)
	}
	clear(x.taken)
	x.taken = x.taken[:0]
	return nil
}

// compress encodes the large batches of several shards concurrently, because one core would limit the rate.
func (x *sender) compress() {
	if x.compression == NoCompression || len(x.taken) == 1 {
		return
	}
	var encoders sync.WaitGroup
	defer encoders.Wait()
	for _, s := range x.taken {
		if chargeOf(s.rider.items) > joinBelow {
			encoders.Go(func() { _ = s.l.encode(s.rider.items) }) // lane.write meets a failure again
		}
	}
}

// written starts the response timers of the batches that the sender has written.
func (l *lane) written(s *publishStream, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.health.stream != s {
		return
	}
	lineOf(l).Written(now)
	l.wakeRunForLine(now)
	l.offer(s, now) // the turn may have ended before the last batch
}

// wakeRunForLine makes run look at the line's next timeout. The caller holds mu.
func (l *lane) wakeRunForLine(now time.Time) {
	if at, ok := lineOf(l).Wake(now); ok {
		l.wakeRunBy(at)
	}
}

// wakeRunBy makes run look at the lane at the given time or earlier. run keeps its alarm until that rings,
// so a busy lane wakes it about once per delivery timeout. The caller holds mu.
func (l *lane) wakeRunBy(at time.Time) {
	if l.alarm.IsZero() || at.Before(l.alarm) {
		l.alarm = at
		l.wakeRun()
	}
}
