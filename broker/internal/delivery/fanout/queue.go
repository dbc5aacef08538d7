// SPDX-License-Identifier: Apache-2.0

package fanout

import (
	"sync"

	"margay.dev/wire/batch"
	"margay.dev/wire/wait"
)

// Policy determines what happens when a live queue is full.
type Policy uint8

// The overflow policies. Dropped records are reported to the subscriber.
const (
	DropNew    Policy = iota // drop the batch that does not fit
	DropOld                  // drop the oldest queued batches
	CatchUp                  // the subscriber leaves the queue and reads the log at its own pace
	Disconnect               // the subscription ends with the offset to resume at
)

// Limits bound one queue. A batch larger than Bytes still fits into an empty queue.
type Limits struct {
	Records int
	Bytes   int
}

// DefaultLimits holds the defaults for zero fields of [Limits].
var DefaultLimits = Limits{Records: 64 << 10, Bytes: 4 << 20}

// Queue is one subscription's bounded queue for all its shards. Hubs add to it, and a single
// goroutine takes from it.
type Queue struct {
	limits    Limits
	policy    Policy
	selection *Selection
	ready     chan struct{} // holds one token while there may be something to take

	mu      sync.Mutex
	items   []item // items[head:] are queued
	head    int
	records int
	bytes   int
	dropped map[uint32]Range // by shard: the range dropped after its last item
	passed  map[uint32]Range // by shard: the range dropped before its first item
	left    []uint32         // shards whose hub this queue has left by overflow
	ended   map[uint32]error
	skipped bool // see [Taken.Skipped]
}

// NewQueue returns an empty queue for the records that s selects. A nil s selects everything. Zero
// limits take their values from [DefaultLimits].
func NewQueue(l Limits, p Policy, s *Selection) *Queue {
	if l.Records <= 0 {
		l.Records = DefaultLimits.Records
	}
	if l.Bytes <= 0 {
		l.Bytes = DefaultLimits.Bytes
	}
	return &Queue{limits: l, policy: p, selection: s, ready: make(chan struct{}, 1)}
}

// Ready returns a channel that signals when there may be something to take. One signal covers all
// batches offered since the previous one.
func (q *Queue) Ready() <-chan struct{} { return q.ready }

// Wake signals [Queue.Ready], even if the queue is empty.
func (q *Queue) Wake() { wait.Signal(q.ready) }

// offer queues items according to the overflow policy, and reports whether the queue stays live.
func (q *Queue) offer(shard uint32, items []item) (stay bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	defer wait.Signal(q.ready)
	for i := range items {
		it := items[i]
		if q.fits(&it) {
			q.push(shard, it)
			continue
		}
		switch q.policy {
		case DropOld:
			for !q.fits(&it) {
				old := q.pop()
				q.passed = note(q.passed, old.envelope.Shard, old.lost.with(old.offsets()))
			}
			q.push(shard, it)
		case CatchUp, Disconnect:
			// The remaining batches are in the log. The subscriber continues there once the queue
			// is empty.
			q.left = append(q.left, shard)
			return false
		case DropNew:
			q.dropped = note(q.dropped, shard, it.offsets())
		}
	}
	return true
}

// note records a dropped range, which the next delivery reports.
func note(m map[uint32]Range, shard uint32, lost Range) map[uint32]Range {
	if m == nil {
		m = map[uint32]Range{}
	}
	m[shard] = m[shard].with(lost)
	return m
}

func (q *Queue) fits(it *item) bool {
	if q.head == len(q.items) {
		return true
	}
	return q.records+it.records() <= q.limits.Records && q.bytes+it.size() <= q.limits.Bytes
}

func (q *Queue) push(shard uint32, it item) {
	if lost, ok := q.dropped[shard]; ok {
		it.lost = lost
		delete(q.dropped, shard)
	}
	if q.head > 0 && len(q.items) == cap(q.items) {
		n := copy(q.items, q.items[q.head:])
		clear(q.items[n:])
		q.items, q.head = q.items[:n], 0
	}
	q.items = append(q.items, it)
	q.records += it.records()
	q.bytes += it.size()
}

func (q *Queue) pop() item {
	it := q.items[q.head]
	q.items[q.head] = item{}
	q.head++
	if q.head == len(q.items) {
		q.items, q.head = q.items[:0], 0
	}
	q.records -= it.records()
	q.bytes -= it.size()
	return it
}

// Delivery is one batch or slice to send to a subscriber.
type Delivery struct {
	Frame      []byte // nil if the batch is unreadable; other deliveries are unaffected
	Shard      uint32
	Sequence   uint64
	BaseOffset uint64
	NextOffset uint64
	AppendTime int64
	Records    int
	Lost       Range // offsets dropped before this delivery
	// From Expires (Unix microseconds; zero for never), Frame may hold expired records, and the
	// live ones must be selected from Batch again.
	Expires int64
	Batch   batch.Batch
}

// Taken is the result of [Queue.Take].
type Taken struct {
	Deliveries []Delivery
	Left       []uint32         // shards to continue from the log; set only if the queue is empty
	Ended      map[uint32]error // shards whose hub ended
	Skipped    bool             // a shard has skipped offsets after the deliveries; set only if the queue is empty

	items []item
}

// Take moves up to maxBytes of queued batches into t, and at least one if any is queued. It sets
// t.Left and t.Ended only once the queue is empty, because those events follow the queued batches.
func (q *Queue) Take(t *Taken, maxBytes int) {
	q.take(t, maxBytes)
	clear(t.Deliveries)
	t.Deliveries = t.Deliveries[:0]
	for i := range t.items { // outside the lock, because this may encode a slice
		it := &t.items[i]
		frame, err := it.frame()
		if err != nil {
			frame = nil
		}
		b := it.envelope.Batch
		t.Deliveries = append(t.Deliveries, Delivery{
			Frame: frame, Shard: it.envelope.Shard, Sequence: b.Sequence(), BaseOffset: b.BaseOffset(), NextOffset: b.NextOffset(),
			AppendTime: b.AppendTime(), Records: it.records(), Lost: it.lost, Expires: it.envelope.expires, Batch: b,
		})
	}
	clear(t.items)
}

func (q *Queue) take(t *Taken, maxBytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	t.Left, t.Ended, t.items = nil, nil, t.items[:0]
	t.Skipped = false
	for n := 0; q.head < len(q.items) && (n == 0 || n+q.items[q.head].size() <= maxBytes); {
		it := q.pop()
		if lost, ok := q.passed[it.envelope.Shard]; ok {
			it.lost = lost.with(it.lost)
			delete(q.passed, it.envelope.Shard)
		}
		n += it.size()
		t.items = append(t.items, it)
	}
	if q.head < len(q.items) {
		wait.Signal(q.ready)
		return
	}
	t.Left, q.left = q.left, nil
	t.Ended, q.ended = q.ended, nil
	t.Skipped, q.skipped = q.skipped, false
}

func (q *Queue) noteSkip() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.skipped = true
	wait.Signal(q.ready)
}

// caught reports whether the queue is empty and no shard has left or ended. If so, it returns and
// clears the shard's range dropped since the last delivery.
func (q *Queue) caught(shard uint32) (lost Range, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.head < len(q.items) || len(q.left) > 0 || len(q.ended) > 0 {
		return Range{}, false
	}
	lost = q.passed[shard].with(q.dropped[shard])
	delete(q.passed, shard)
	delete(q.dropped, shard)
	return lost, true
}

func (q *Queue) end(shard uint32, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended == nil {
		q.ended = map[uint32]error{}
	}
	q.ended[shard] = err
	wait.Signal(q.ready)
}

// Clear drops the queued batches and the reports of overflow. The queue must have left its hubs.
func (q *Queue) Clear() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.items, q.head = nil, 0
	q.records, q.bytes = 0, 0
	q.left = nil
}

// Depth returns the number of queued records and bytes.
func (q *Queue) Depth() (records, bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.records, q.bytes
}
