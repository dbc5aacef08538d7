// SPDX-License-Identifier: Apache-2.0

// Package queue serves consume lanes, the bidirectional frame streams between a broker and its
// consumers. It reads the messages that groups assign to a consumer from the log, writes them to
// the lane, and forwards settlements to the shards. Package group makes all delivery decisions. A
// slow consumer never blocks a shard.
package queue

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/accounting/quota"
	"margay.dev/broker/internal/tiering/tierread"
	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

const (
	// ProgressEvery is the interval between Progress frames.
	ProgressEvery = 5 * time.Second
	// quietProgressEvery replaces it for a consumer that holds no message.
	quietProgressEvery = time.Minute

	joinWithin  = 10 * time.Second      // timeout for joining the group in all shards
	retryPost   = 20 * time.Millisecond // delay before posting again to an overloaded shard
	leaveWithin = 30 * time.Second      // how long an ended lane keeps trying to leave
)

// Writer is a lane's output. Write may block on a slow consumer until its write timeout.
type Writer interface {
	Write(parts ...[]byte) error
}

// Shard is the part of [host.Shard] that a lane uses.
type Shard interface {
	// Post queues an event for the core without blocking.
	Post(event shard.Event, to host.Waiter) *code.Error
	Find(offset uint64) (sequence uint64, err error)
	SharedBatch(sequence uint64) (*host.Shared, error)
	KeptBatch(sequence uint64) *host.Shared
	View() shard.View
	Now() int64 // us
	// OnEnd calls f when the shard closes, or immediately if it is closed. f must not block.
	OnEnd(f func(why *code.Error)) (forget func())
}

var _ Shard = (*host.Shard)(nil)

// Part is one shard of a lane.
type Part struct {
	ID    uint32
	Shard Shard
}

// Config configures a [Lane].
type Config struct {
	// Resolve returns the currently open instance of a shard, for settling messages that an earlier
	// instance delivered.
	Resolve func(shard uint32) (Shard, *code.Error)
	// Ended is called when the lane stops serving a shard. It must not block.
	Ended func(shard uint32, why *code.Error)
	Stats *Stats
	// Notify is set if the consumer accepts [wire.GroupChanged] and [wire.Messages.Offer].
	Notify bool
	// Starts is set if the consumer accepts [wire.Messages.Prefetched].
	Starts bool
	// Batches is [group.Consumer.Batches].
	Batches bool
	// Stopping is closed before a stopping broker ends its first lane. No message is written after that, because it
	// may be one that such a lane has released while its job still runs. It may be nil.
	Stopping <-chan struct{}
	// Quota limits the rate of deliveries. The zero value sets no limit.
	Quota quota.Account
	// Keys is [group.Consumer.Keys]. If it is not nil, the lane also settles only its own group's messages.
	Keys []string
}

// Lane serves one consumer. One goroutine calls [Lane.Serve], while another calls the methods for
// incoming frames.
type Lane struct {
	w        Writer
	cfg      Config
	group    string
	groupID  uint64 // set by Open
	members  []*member
	byShard  map[uint32]*member
	pool     *pool
	requests *semaphore.Weighted // limits unanswered requests
	wake     chan struct{}

	concurrency int           // see [wire.Consume.Concurrency]
	startWindow atomic.Int64  // see [wire.Flow.StartWindow]
	quietFor    time.Duration // time for which Progress frames were omitted; owned by Serve

	mu          sync.Mutex
	deliveries  []*delivery       // deliveries to write, oldest first
	replies     []byte            // encoded responses to write
	replyWeight int64             // their weight in requests
	asking      int               // unanswered requests
	ends        []wire.ConsumeEnd // end frames that have yet to be written
	closed      bool              // nothing is written any more
	refused     bool              // Open has failed
	leaving     bool              // the consumer sent Leave
	staying     int               // members that have not left yet
	samples     samples
	uploadedAt  time.Time  // when a slow frame from the consumer last made progress
	unreleased  []*release // releases that a shard has refused

	// Owned by Serve.
	out      []byte
	slicer   slicer
	failing  []failing
	fetch    tierread.Waiter // for the oldest delivery
	retrying bool            // a post to a shard must be retried

	renewedAt time.Time // when a write last renewed claims; owned by Serve
}

// Open joins the group in every shard and returns the response for the caller to send. The lane
// writes nothing before [Lane.Serve].
func Open(ctx context.Context, w Writer, f *wire.Consume, parts []Part, cfg Config) (*Lane, *wire.Consumed, error) {
	l := &Lane{
		w: w, cfg: cfg, group: f.Group, byShard: make(map[uint32]*member, len(parts)), pool: newPool(int(f.MaxInFlight)),
		requests: semaphore.NewWeighted(maxAsked), wake: make(chan struct{}, 1),
	}
	l.pool.throttle.account = cfg.Quota
	l.concurrency = int(f.Concurrency)
	l.pool.startable = l.concurrency
	l.startWindow.Store(int64(f.Concurrency))
	for _, p := range parts {
		m := newMember(l, p, f)
		l.members = append(l.members, m)
		l.byShard[p.ID] = m
	}
	ok, err := l.join(ctx)
	if err != nil {
		l.mu.Lock()
		l.refused = true
		l.mu.Unlock()
		l.close()
		l.depart(true)
		return nil, nil, err
	}
	l.groupID = ok.GroupID
	for _, m := range l.members {
		l.out = m.appendTime(l.out)
	}
	l.cfg.Stats.Lanes.Add(1)
	return l, ok, nil
}

// join joins the group in every shard and waits for the results.
func (l *Lane) join(ctx context.Context) (*wire.Consumed, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, joinWithin, code.New(code.Timeout, "join group: the shards did not respond within %v", joinWithin).Retry(time.Second))
	defer cancel()
	for _, m := range l.members {
		if refused := m.join(l.group); refused != nil {
			return nil, m.named(refused)
		}
	}
	ok := &wire.Consumed{}
	for _, m := range l.members {
		select {
		case <-m.joinDone:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		if m.refused != nil {
			return nil, m.named(m.refused)
		}
		if ok.GroupID != 0 && ok.GroupID != m.joined.ID {
			return nil, code.New(code.Unavailable, "group %q is still being recreated in some shards", l.group).Retry(time.Second)
		}
		ok.GroupID, ok.AckWaitUs = m.joined.ID, uint64(m.joined.AckWait)
		ok.Shards = append(ok.Shards, wire.Consuming{Shard: m.id, Generation: m.generation, Resets: m.joined.Resets})
		if m.fork != 0 {
			ok.Forks = append(ok.Forks, wire.ShardFork{Shard: m.id, Generation: m.fork})
		}
	}
	ok.Created = l.created()
	return ok, nil
}

// created returns [wire.Consumed.Created], once all members have joined.
func (l *Lane) created() (times []int64) {
	temporary := slices.ContainsFunc(l.members, func(m *member) bool { return m.joined.Created != 0 })
	if !temporary {
		return nil
	}
	for _, m := range l.members {
		times = append(times, m.joined.Created)
	}
	return times
}

// Ready receives a value when [Lane.Step] may have work.
func (l *Lane) Ready() <-chan struct{} { return l.wake }

// close discards unwritten frames.
func (l *Lane) close() {
	l.mu.Lock()
	l.closed = true
	l.deliveries, l.replies, l.ends = nil, nil, nil
	l.mu.Unlock()
	for _, m := range l.members {
		m.credit.leave()
	}
}

// depart leaves the group in every shard. It blocks only to retry overloaded shards.
func (l *Lane) depart(orderly bool) {
	until := time.Now().Add(leaveWithin)
	for left := l.members; ; {
		var again []*member
		for _, m := range left {
			if !m.leave(orderly, nil) {
				again = append(again, m)
			}
		}
		if left = again; len(left) == 0 || time.Now().After(until) {
			return
		}
		time.Sleep(retryPost)
	}
}

// Depth returns the number of messages in flight and how many of them are unwritten.
func (l *Lane) Depth() (out, unsent int) { return l.pool.taken() }
