// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"cmp"
	"sync"
	"time"

	"margay.dev/broker/internal/accounting/quota"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

const (
	// maxUnwritten limits the bytes assigned to a lane but not yet written. Further messages are
	// better sent to a consumer that is reading.
	maxUnwritten = 16 << 20
	// minUnwritten is the lowest that a slow link takes that limit.
	minUnwritten = 4 << 10
	// firstSize is the initial estimate of a message's size.
	firstSize = 16 << 10
)

// pool is a lane's credit: how many unsettled messages it may hold across all shards. Shards call
// it on their own goroutines, so it waits only for its lock and makes no callback while holding it.
//
// A shard that gets no credit joins a queue. Returned credit is reserved for the shards that have
// waited longest. Otherwise a shard that settles and delivers in one step would starve the others.
type pool struct {
	mu       sync.Mutex
	max      int
	out      int // credit taken
	promised int // free credit reserved for woken shards
	shares   int // shares that have not left
	waiting  []*creditShare
	owed     bool // a shard could not be woken and needs a retry

	// suspender is the shard that waits for the consumer's Flow in response to a notice.
	suspender *creditShare

	unsent int // messages assigned but not yet written
	size   int // estimated bytes per message
	busy   int // bytes being written
	budget int // limit of the unwritten bytes; below maxUnwritten on a slow link
	taking int // estimated credit taken for messages that are not in unsent yet

	// startable is how many messages the consumer can run at once. It lowers max while the latest shard that asked
	// for credit had a throttle.
	startable int
	throttled bool

	bytes    byteCredit
	throttle throttle
}

// creditShare is one shard's share of the pool. It implements [group.Credit].
type creditShare struct {
	pool *pool
	// wake tells the shard that credit is available, and calls over after it could take some.
	wake func(over func()) *code.Error
	// elsewhere is the credit that the other shards held at the last Take. Of two shards that deliver at once, the
	// later thus counts the other's messages. Only the shard's loop uses it.
	elsewhere int

	// Guarded by pool.mu.
	out      int
	wanted   int
	promised int
	waits    bool
	turns    uint64 // how often it was woken
	gone     bool
}

func newPool(most int) *pool { return &pool{max: most, size: firstSize, budget: maxUnwritten} }

func (p *pool) newShare(wake func(over func()) *code.Error) *creditShare {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.shares++
	return &creditShare{pool: p, wake: wake}
}

// Suspend implements [group.Credit].
func (s *creditShare) Suspend() bool {
	p := s.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.gone || p.suspender != nil {
		return false
	}
	p.suspender = s
	return true
}

// Take takes credit for up to n messages and returns the amount taken.
func (s *creditShare) Take(n int) int { return s.take(n, false) }

// TakeStartable implements [group.Credit].
func (s *creditShare) TakeStartable(n int) int { return s.take(n, true) }

func (s *creditShare) take(n int, throttled bool) int {
	p := s.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.gone || n <= 0 {
		return 0
	}
	p.throttled = throttled // also for wake, or it would keep waking shards that can take nothing
	p.promised -= s.promised
	s.promised = 0
	s.elsewhere = p.out - s.out
	got := max(0, min(n, p.free()))
	s.out += got
	p.out += got
	p.throttle.uncharged += got
	p.taking += got
	if got > 0 {
		return got
	}
	s.wanted = n
	if !s.waits {
		s.waits = true
		p.waiting = append(p.waiting, s)
	}
	return 0
}

// free returns the unreserved credit. p.mu must be held.
func (p *pool) free() int {
	if p.suspender != nil {
		return 0
	}
	capacity := (p.budget-p.busy)/p.size - p.unsent
	if p.busy == 0 && p.unsent <= 0 {
		capacity = max(capacity, 1) // one message always fits
	}
	if p.budget < maxUnwritten {
		// A shard takes credit many times in one step, before any of its messages is queued.
		capacity -= p.taking + p.promised
	}
	if fit, known := p.bytes.messages(); known {
		capacity = min(capacity, fit-p.unsent-p.taking-p.promised)
	}
	most := p.max
	if p.throttled {
		most = min(most, p.startable)
	}
	return min(most-p.out-p.promised, capacity, p.withinQuota())
}

// narrow lowers the budget of a lane that could not write its messages in time.
func (p *pool) narrow() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.budget = max(p.budget/8, minUnwritten)
}

// widen raises the budget of a lane that writes its messages promptly.
func (p *pool) widen() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.budget = min(p.budget*2, maxUnwritten)
}

// Give returns credit to the pool.
func (s *creditShare) Give(n int) {
	p := s.pool
	p.mu.Lock()
	n = min(n, s.out) // a share that has left holds none
	s.out -= n
	p.out -= n
	p.taking = max(p.taking-n, 0) // the credit may be unused, and an estimate too high would stop the lane
	if p.shares == 1 && !s.gone {
		s.waits, p.waiting = false, nil // the only shard retries in the same step
		p.mu.Unlock()
		return
	}
	p.wake()
}

// leave returns all of the share's credit and removes it from the pool.
func (s *creditShare) leave() {
	p := s.pool
	p.mu.Lock()
	if !s.gone {
		s.gone = true
		p.shares--
	}
	if p.suspender == s { // its notice may never be written
		p.suspender = nil
	}
	p.out -= s.out
	p.taking = max(p.taking-s.out, 0)
	p.promised -= s.promised
	s.out, s.promised = 0, 0
	p.wake()
}

// limit sets the number of messages that may be in flight, without and with a throttle, and ends a suspension. bytes is
// [wire.Flow.ByteLimit].
func (p *pool) limit(most, startable int, bytes uint64) {
	p.mu.Lock()
	p.startable = startable
	p.bytes.limit = cmp.Or(bytes, p.bytes.limit)
	p.max, p.suspender = most, nil
	p.wake()
}

// wake divides the free credit among waiting shards and wakes them. It must be called with p.mu
// held, and unlocks it.
func (p *pool) wake() {
	var told []*creditShare
	p.owed = false
	for free := p.free(); free > 0 && len(p.waiting) > 0; {
		share := (free + len(p.waiting) - 1) / len(p.waiting)
		s := p.waiting[0]
		p.waiting = p.waiting[1:]
		s.waits = false
		if s.gone {
			continue
		}
		s.turns++
		if p.shares > 1 { // a single shard needs no reservation
			s.promised = min(share, s.wanted)
			p.promised += s.promised
			free -= s.promised
		}
		told = append(told, s)
	}
	p.mu.Unlock()
	for _, s := range told {
		s.tell()
	}
}

// tell wakes a shard. If the shard's inbox is full, its share returns to the front of the queue.
func (s *creditShare) tell() {
	p := s.pool
	p.mu.Lock()
	turn := s.turns
	p.mu.Unlock()
	if s.wake(func() { s.passed(turn) }) == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.promised -= s.promised
	s.promised = 0
	if !s.gone && !s.waits {
		s.waits, p.owed = true, true
		p.waiting = append([]*creditShare{s}, p.waiting...)
	}
}

// passed cancels a reservation that the shard did not use.
func (s *creditShare) passed(turn uint64) {
	p := s.pool
	p.mu.Lock()
	if s.turns != turn {
		p.mu.Unlock()
		return
	}
	p.promised -= s.promised
	s.promised = 0
	p.wake()
}

// again retries failed wake-ups and reports whether any still fail.
func (p *pool) again() (owed bool) {
	p.mu.Lock()
	if !p.owed {
		p.mu.Unlock()
		return false
	}
	p.wake()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.owed
}

// addUnwritten adds n to the unwritten messages. It is negative for discarded ones.
func (p *pool) addUnwritten(n int) {
	p.mu.Lock()
	if p.unsent += n; n < 0 {
		p.wake()
		return
	}
	p.taking = max(p.taking-n, 0)
	p.mu.Unlock()
}

// writing records the start of a write.
func (p *pool) writing(messages, bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unsent -= messages
	p.busy += bytes
	p.throttle.account.Sent(messages, bytes)
	p.throttle.uncharged = 0
	p.bytes.sent += uint64(bytes)
	if messages > 0 {
		p.bytes.size = max(1, bytes/messages)
		// The estimate rises at once, because this write may block and be the last sample.
		p.size = max(1, bytes/messages, (7*p.size+bytes/messages)/8)
	}
}

// written records that all started writes have finished.
func (p *pool) written() {
	p.mu.Lock()
	p.busy = 0
	p.wake()
}

// taken returns the number of messages in flight and how many of them are unwritten.
func (p *pool) taken() (out, unsent int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.out, p.unsent
}

// byteCredit is a consumer's limit on the bytes that its lane carries; see [wire.Flow.ByteLimit].
//
// A group assigns messages without knowing their sizes. The pool therefore grants as many as would fit if they
// were like the last ones. If they are larger, the lane releases the rest without writing them. Holding them
// would keep them from other consumers, and delay the notices behind them.
type byteCredit struct {
	limit uint64 // 0 if the consumer has set none
	sent  uint64
	size  int // bytes per message in the last frame; 0 before the first
}

func (b *byteCredit) spent() bool { return b.limit != 0 && b.sent >= b.limit }

// messages estimates how many more messages may be written, if it can. One more than fit may cross the limit,
// or a large message would never be sent.
func (b *byteCredit) messages() (n int, known bool) {
	switch {
	case b.spent():
		return 0, true
	case b.limit == 0 || b.size == 0:
		return 0, false
	}
	return int(min((b.limit-b.sent-1)/uint64(b.size)+1, wire.MaxInFlight)), true
}

// bytesSpent reports whether the consumer accepts no more bytes at present.
func (p *pool) bytesSpent() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bytes.spent()
}

// recheckQuota is the shortest time after which a throttled pool checks its quota again.
const recheckQuota = 5 * time.Millisecond

// throttle withholds a pool's credit while a quota is exhausted. Delaying the writes instead would
// let claims expire and hold up the responses to settlements.
type throttle struct {
	account   quota.Account
	uncharged int  // credit taken since the last write
	scheduled bool // a timer will wake the waiting shards
}

// withinQuota returns how many more messages the quota allows. If it allows none, the waiting
// shards are woken later. p.mu must be held.
func (p *pool) withinQuota() int {
	t := &p.throttle
	allowed, pause := t.account.Deliverable(p.size)
	if allowed == quota.Unlimited {
		return allowed
	}
	allowed -= max(t.uncharged, p.unsent)
	if allowed <= 0 && !t.scheduled && p.shares > 0 && (pause > 0 || t.uncharged > 0) {
		t.scheduled = true
		time.AfterFunc(max(pause, recheckQuota), func() {
			p.mu.Lock()
			t.scheduled, t.uncharged = false, 0
			p.wake()
		})
	}
	return allowed
}
