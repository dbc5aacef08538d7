// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"errors"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/internal/tiering/tierread"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// maxRun limits the messages in a frame that is not a whole batch.
const maxRun = 4096

// keepSlice is the largest buffer that is kept for the next slice.
const keepSlice = 1 << 20

// slicer extracts messages from stored batches, reusing its buffers.
type slicer struct {
	offsets  []uint64
	slice    []byte
	attempts []wire.MessageAttempt
	expiries []wire.MessageExpiry
	head     []byte
	released map[place]struct{} // messages released because they could not be found
}

type place struct {
	m      *member
	offset uint64
}

// maxReleased limits the size of slicer.released.
const maxReleased = 1024

// first reports whether a missing message is being released for the first time. The second time its
// claim is left to expire, to avoid a busy loop of deliveries and releases.
func (c *slicer) first(at place) bool {
	if _, again := c.released[at]; again {
		return false
	}
	if c.released == nil || len(c.released) >= maxReleased {
		c.released = map[place]struct{}{}
	}
	c.released[at] = struct{}{}
	return true
}

// writeRun writes one frame from the front of h, removes those messages from h and returns the
// bytes written. An error means that the lane is broken.
func (l *Lane) writeRun(h *delivery) (bytes int, err error) {
	if h.AckWait != 0 {
		notice := wire.AppendFrame(nil, 0, &wire.GroupChanged{Shard: h.m.id, Resets: h.Resets, AckWaitUs: uint64(h.AckWait)})
		return len(notice), l.write(notice, nil)
	}
	n, b, slice, err := l.slicer.run(h.m, h.Items)
	if err == nil {
		b, err = withDeadlines(b, slice, h.Items[:n])
	}
	if err != nil {
		if l.fetch.Begin(err, h.patience(), func() { wait.Signal(l.wake) }) {
			return 0, nil
		}
		l.unreadable(h, n, err)
		return 0, nil
	}
	c := &l.slicer
	c.attempts = c.attempts[:0]
	for i := range h.Items[:n] {
		if a := h.Items[i].Attempt; a != 1 {
			c.attempts = append(c.attempts, wire.MessageAttempt{Index: uint32(i), Attempt: a})
		}
	}
	f := wire.Messages{
		Shard: h.m.id, Generation: h.m.generation, Resets: h.Resets, HandOut: h.Items[0].HandOut, Attempts: c.attempts, Slice: slice, Batch: b,
		Offer: h.Offer, Prefetched: h.Items[0].Prefetched, OnDemand: h.Items[0].OnDemand, Throttled: h.Throttled,
	}
	c.head = c.head[:0]
	c.expiries = appendExpiries(c.expiries[:0], h.Items[:n])
	f.Expiries = c.expiries
	if len(f.Expiries) > 0 {
		c.head = h.m.appendTime(c.head)
	}
	c.head = f.AppendHead(c.head)
	l.mu.Lock()
	// Record this before writing: the consumer may receive messages even if the write fails.
	h.m.delivered = max(h.m.delivered, h.Items[n-1].HandOut)
	l.mu.Unlock()
	l.pool.writing(n, len(b))
	l.cfg.Stats.wrote(n, len(b))
	h.Items = h.Items[n:]
	if err := l.write(c.head, b); err != nil {
		return 0, err
	}
	l.wrote(h, f.HandOut)
	return len(c.head) + len(b), nil
}

// patience returns how long the lane may still wait for the object store with h unwritten. Its claims have
// begun, and the consumer keeps three quarters of the ack wait.
func (h *delivery) patience() time.Duration {
	renewed := time.Duration(h.m.Remaining(h.Items[0].HandOut)) * time.Microsecond
	waited := min(h.waited(), h.ackWait-renewed)
	return min(h.ackWait/4-waited, tierread.Patience)
}

// run encodes the longest prefix of items that is stored in one batch, in offset order and with
// consecutive delivery numbers. It returns the number of messages encoded, or affected by the
// error.
func (c *slicer) run(m *member, items []group.Handed) (n int, b []byte, slice bool, err error) {
	x, at, err := m.last.find(m.shard, items[0].Offset, items[0].Sequence)
	if err != nil {
		return 1, nil, false, err
	}
	if x.IsCarried() {
		cut, found, err := x.SliceRelocated(items[0].Offset)
		if err == nil && !found {
			err = errMoved
		}
		return 1, cut, true, err
	}
	if !has(x, items[0].Offset) {
		return 1, nil, false, errMoved
	}
	next := x.NextOffset()
	for n = 1; n < len(items); n++ {
		i, last := &items[n], &items[n-1]
		if i.HandOut != last.HandOut+1 || i.Offset <= last.Offset || i.Offset >= next || (i.Sequence != 0 && i.Sequence != at) {
			break
		}
		if i.Prefetched != last.Prefetched || i.OnDemand != last.OnDemand { // these are flags of the frame
			break
		}
	}
	if n == x.Count() && !x.HasSettlement() {
		return n, x.Batch, false, nil
	}
	n = min(n, maxRun)
	c.offsets = c.offsets[:0]
	for i := range items[:n] {
		c.offsets = append(c.offsets, items[i].Offset)
	}
	if cap(c.slice) > keepSlice {
		c.slice = nil
	}
	cut, err := x.AppendOffsets(c.slice[:0], c.offsets)
	if err == nil {
		c.slice = cut
	}
	return n, cut, true, err
}

// maxBetween is how many cached control batches find skips before it searches the index.
const maxBetween = 7

// last is the batch of records that was last read.
type last struct{ sequence, base, next uint64 }

// has reports whether the record at offset was originally appended in x.
func has(x *host.Shared, offset uint64) bool {
	return x.HasOffsets() && offset >= x.BaseOffset() && offset < x.NextOffset()
}

// find reads the batch that holds a message. The sequence is 0 if unknown. It tries the previous
// batch and its successors before searching the index.
func (l *last) find(s Shard, offset, sequence uint64) (x *host.Shared, at uint64, err error) {
	at = sequence
	switch {
	case at != 0:
	case offset >= l.base && offset < l.next:
		at = l.sequence
	case offset == l.next && l.next > 0:
		for at = l.sequence + 1; at <= l.sequence+maxBetween+1; at++ {
			if x := s.KeptBatch(at); x != nil && has(x, offset) {
				*l = last{at, x.BaseOffset(), x.NextOffset()}
				return x, at, nil
			}
		}
		for at = l.sequence + 1; at <= l.sequence+2; at++ { // skip one control batch
			x, err := s.SharedBatch(at)
			if err != nil {
				break
			}
			if has(x, offset) {
				*l = last{at, x.BaseOffset(), x.NextOffset()}
				return x, at, nil
			}
		}
		at = 0
	}
	if at == 0 {
		if at, err = s.Find(offset); err != nil {
			return nil, 0, err
		}
	}
	// For an offset in a hole, this is another batch. Remembering it would make [Lane.unreadable] search forever.
	if x, err = s.SharedBatch(at); err == nil && has(x, offset) {
		*l = last{at, x.BaseOffset(), x.NextOffset()}
	}
	return x, at, err
}

var errMoved = errors.New("compaction relocated the message while it was being read")

// unreadable handles a failure to read the first n messages of h.
func (l *Lane) unreadable(h *delivery, n int, why error) {
	m := h.m
	switch moved := errors.Is(why, storage.ErrDropped) || errors.Is(why, errMoved); {
	case moved && (h.Items[0].Sequence != 0 || m.last != last{}):
		h.Items[0].Sequence, m.last = 0, last{} // look for it by its offset
		return
	case moved:
		// Retention deleted it, which ended the claim, or the core knows its new location or that it is in a hole.
		l.cfg.Stats.Unreadable.Add(uint64(n))
		if l.slicer.first(place{m, h.Items[0].Offset}) {
			m.settle(h, n, group.Token{Op: group.Release, Missing: true})
		}
	case errors.Is(why, batch.ErrCompression):
		l.cfg.Stats.Unreadable.Add(uint64(n))
		m.settle(h, n, group.Token{Op: group.Reject, Reason: "the message cannot be decompressed: its producer sent invalid data"})
	default:
		l.fail(m, host.ReadError(why))
		return // writeDeliveries discards the rest
	}
	l.pool.addUnwritten(-n)
	h.Items = h.Items[n:]
}

// settle releases or rejects the first n messages of h instead of writing them. If the shard
// refuses the request, their claims expire.
func (m *member) settle(h *delivery, n int, how group.Token) {
	_ = m.shard.Post(&shard.Settle{List: []*group.Settlement{h.settlement(n, how)}}, nil)
}

// settlement returns the request that settles the first n messages of h.
func (h *delivery) settlement(n int, how group.Token) *group.Settlement {
	st := &group.Settlement{Group: h.Group, Resets: h.Resets, Generation: h.m.generation}
	for i := range h.Items[:n] {
		how.HandOut, how.Offset = h.Items[i].HandOut, h.Items[i].Offset
		st.Tokens = append(st.Tokens, how)
	}
	return st
}

// fail stops delivery from a shard whose log cannot be read.
func (l *Lane) fail(m *member, why *code.Error) {
	l.mu.Lock()
	m.over = true
	l.mu.Unlock()
	l.failing = append(l.failing, failing{m, why})
}

type failing struct {
	m   *member
	why *code.Error
}

// leaveFailed leaves the group in unreadable shards and reports whether it must be called again.
func (l *Lane) leaveFailed() (again bool) {
	left := l.failing[:0]
	for _, f := range l.failing {
		if f.m.leave(true, nil) { // the consumer is not at fault, so no attempt counts
			f.m.closed(f.why) // no effect if the shard has closed meanwhile
		} else {
			left = append(left, f)
		}
	}
	clear(l.failing[len(left):])
	l.failing = left
	return len(left) > 0
}

// withDeadlines returns the encoded records of items, in which each call has its caller's deadline as its TTL.
// The log may have the record without one. A consumer thus knows not to start it late.
func withDeadlines(records []byte, slice bool, items []group.Handed) ([]byte, error) {
	if !slices.ContainsFunc(items, func(h group.Handed) bool { return h.OfCall }) {
		return records, nil
	}
	if slice {
		s := batch.Slice(records)
		return s.WithTTLs(deadlinesOf(items, s.AppendTime()))
	}
	b := batch.Batch(records)
	return b.WithTTLs(deadlinesOf(items, b.AppendTime()))
}

// deadlinesOf returns a function that must be called once for each item, in order.
func deadlinesOf(items []group.Handed, appendTime int64) batch.TTLFunc {
	return func(_ uint64, m *batch.Meta) time.Duration {
		h := &items[0]
		items = items[1:]
		if !h.OfCall {
			return m.TTL
		}
		// This is the TTL that the caller sent. An invalid one would end the shard's deliveries.
		return min(max(time.Duration(h.Expires-appendTime)*time.Microsecond, m.Delay+time.Microsecond), batch.MaxSchedule)
	}
}

// A message can expire after it was assigned: here, on the link or in the consumer's buffer. Only the consumer
// knows when it would start, so the lane sends each message's expiry, and the shard's time to judge it by.

// appendTime appends the shard's time.
func (m *member) appendTime(dst []byte) []byte {
	return wire.AppendFrame(dst, 0, &wire.ShardTime{Shard: m.id, Now: m.shard.Now()})
}

// appendExpiries appends an entry for each message whose expiry differs from its predecessor's.
func appendExpiries(dst []wire.MessageExpiry, items []group.Handed) []wire.MessageExpiry {
	var last int64
	for i := range items {
		if at := items[i].Expires; at != last {
			dst = append(dst, wire.MessageExpiry{Index: uint32(i), At: at})
			last = at
		}
	}
	return dst
}
