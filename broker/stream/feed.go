// SPDX-License-Identifier: Apache-2.0

package stream

import (
	"margay.dev/broker/host"
	"margay.dev/broker/internal/delivery/fanout"
	"margay.dev/wire"
)

// restBuffer is the largest buffer that an idle subscription keeps.
const restBuffer = 4 << 10

// OpenFeed starts a live subscription to one shard, which the caller drives with
// [Subscription.Step]. Between steps, the caller may change the selection and add its own frames. A
// feed that falls behind catches up from the log, and gets a gap if the log's start has passed it.
// The selection applies from the returned position.
func OpenFeed(lane Lane, id uint32, shard *host.Shard, sel *fanout.Selection) (*Subscription, fanout.Position, error) {
	s := &Subscription{lane: lane, feed: true, stop: fanout.CatchUp, byID: map[uint32]*part{}, sel: sel}
	s.queue = fanout.NewQueue(fanout.Limits{}, fanout.CatchUp, sel)
	pos, err := shard.Hub().JoinLatest(s.queue)
	if err != nil {
		return nil, fanout.Position{}, err
	}
	s.add(&part{id: id, shard: shard, seq: pos.Sequence, next: pos.Offset, live: true})
	return s, pos, nil
}

// Reselect changes a feed's selection and returns the position from which it applies.
func (s *Subscription) Reselect(sel *fanout.Selection) fanout.Position {
	s.sel = sel
	return s.parts[0].shard.Hub().Reselect(s.queue, sel)
}

// Add sends one of the caller's frames after those already sent.
func (s *Subscription) Add(corr uint64, f wire.Frame) error {
	if e, ok := f.(*wire.WatchEntries); ok {
		s.throttle.account.Sent(len(e.Entries), e.Size())
	}
	if len(s.out)+wire.HeaderSize+f.Size() <= coalesce {
		s.out = wire.AppendFrame(s.out, corr, f)
		return nil
	}
	return s.write(wire.AppendFrame(nil, corr, f))
}

// Flush sends what was added.
func (s *Subscription) Flush() error { return s.flush() }

// Next is the offset that a feed delivers next.
func (s *Subscription) Next() uint64 { return s.parts[0].next }

// Ready receives a value when there may be new work since the last Step.
func (s *Subscription) Ready() <-chan struct{} { return s.queue.Ready() }

// Rest frees the memory that a subscription needs only while busy. A node has many idle ones. It also
// frees a permit of the history pool.
func (s *Subscription) Rest() {
	s.job.Release()
	if len(s.out) == 0 && cap(s.out) > restBuffer { // frames that were added must not be lost
		s.out = nil
	}
	s.taken = fanout.Taken{}
	s.keep = nil
}
