// SPDX-License-Identifier: Apache-2.0

package group

import (
	"github.com/cespare/xxhash/v2"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// scanAgain is the delay before retrying a scan that failed or lacked memory (us).
const scanAgain = 1_000_000

// maxScans limits a shard's scans in flight, since each holds a read buffer.
const maxScans = 16

// HashKey returns the hash that represents a key. It is 0 only for a nil key.
func HashKey(key []byte) uint64 {
	if key == nil {
		return 0
	}
	return max(xxhash.Sum64(key), 1)
}

// MessageOf extracts the fields that affect delivery from a record's metadata.
func MessageOf(m *batch.Meta, offset uint64, appendTime int64) Message {
	x := Message{Offset: offset, AppendTime: appendTime, Key: HashKey(m.Key), Priority: m.Priority}
	if m.Delay > 0 {
		x.Due = appendTime + m.Delay.Microseconds()
	}
	if m.TTL > 0 {
		x.Expires = appendTime + m.TTL.Microseconds()
	}
	return x
}

// Committed makes a newly committed batch of records available to the groups.
func (s *Groups) Committed(b batch.Batch) {
	if b.Scheduled() {
		s.sweep.schedule(s.asOf)
	}
	s.end = b.NextOffset()
	for _, g := range s.active {
		if w := g.work; w.loaded && w.scan == b.BaseOffset() {
			s.loadBatch(g, b, b.BaseOffset())
			s.dirty = true
		}
	}
}

// loadBatch loads a batch's messages from the given offset, as far as the limits allow.
func (s *Groups) loadBatch(g *Group, b batch.Batch, from uint64) {
	w := g.work
	to := min(b.NextOffset(), s.loadEnd(g))
	from = max(from, b.BaseOffset())
	quota := s.quota(g)
	if quota <= 0 || from >= to {
		return
	}
	w.scan = to
	if !g.keyed() && !b.Scheduled() {
		s.loadRange(g, from, to, b.AppendTime())
		return
	}
	var m batch.Meta
	for metas := b.Metas(); ; {
		if ok, err := metas.Next(&m); !ok || err != nil { // the batch was validated on arrival
			return
		}
		o := metas.Offset()
		if quota == 0 {
			quota = s.quota(g) // it assumed the worst case for each message
		}
		if o >= to || quota <= 0 {
			w.scan = o
			return
		}
		if o >= from && !g.passed.has(o) {
			s.loadMessage(g, MessageOf(&m, o, b.AppendTime()))
			quota--
		}
	}
}

// loadRange loads messages that have no key, delay, TTL or priority.
func (s *Groups) loadRange(g *Group, from, to uint64, at int64) {
	w := g.work
	for gap := range g.passed.gaps(from, to) {
		if len(w.claims) == 0 {
			g.put(item{offset: gap.from, to: gap.to, at: at, appended: at})
			continue
		}
		for o := gap.from; o < gap.to; {
			if s.claimed(g, o) {
				o++
				continue
			}
			end := o + 1
			for end < gap.to && !s.claimed(g, end) {
				end++
			}
			g.put(item{offset: o, to: end, at: at, appended: at})
			o = end
		}
	}
}

// wantScan requests a read of the log if g has messages left to load and capacity for them.
func (s *Groups) wantScan(g *Group) {
	w := g.work
	w.pollAt = 0
	if !w.loaded {
		if s.carried != nil && !s.carried.Ready() {
			return
		}
		s.reload(g)
	}
	s.followStart(g)
	if w.scanning != 0 || w.scan >= s.end || s.asOf < w.scanAfter || 2*w.held >= uint64(s.limits.LookAhead) {
		return
	}
	if next := g.passed.gap(w.scan); next > w.scan { // skip passed offsets
		if w.scan = min(next, s.end); w.scan == s.end {
			return
		}
	}
	// A read has a fixed cost, so wait until a worthwhile number of messages fits.
	worthwhile := max(minLookAhead/2, int64(w.held/4))
	if s.affordable(g) < worthwhile {
		s.unloadDelayed(g)
	}
	if s.scanning >= maxScans || w.scan >= s.loadEnd(g) || s.affordable(g) < worthwhile {
		w.pollAt = s.asOf + scanAgain
		return
	}
	s.scanning++
	s.scans++
	w.scanning = s.scans
	s.fx.Scans = append(s.fx.Scans, Scan{Group: g, From: w.scan, id: w.scanning})
}

// followStart advances the scan position if the log's start has overtaken it, and loads the
// messages that were relocated from the skipped part.
func (s *Groups) followStart(g *Group) {
	w := g.work
	if w.scan >= s.start || w.parkedOnly {
		return
	}
	if s.carried != nil {
		s.carried.Below(s.start, func(m Message) bool {
			if m.Offset >= w.scan && !g.passed.has(m.Offset) {
				s.loadMessage(g, m)
			}
			return true
		})
	}
	w.scan = s.start
}

// scanned loads the result of a scan.
func (s *Groups) scanned(x *Scanned) {
	if x.Scan.Group == nil {
		s.swept(x)
		return
	}
	g := x.Scan.Group
	w := g.work
	if w == nil || w.scanning != x.Scan.id {
		return
	}
	w.scanning, w.damage = 0, damageOf(x.Err)
	s.dirty = true
	if x.Err != nil || x.Next <= x.Scan.From {
		w.scanAfter = s.asOf + scanAgain
		return
	}
	next := x.Next
	s.followStart(g)
	for _, b := range x.Batches {
		if b.HasOffsets() && b.NextOffset() > w.scan {
			if s.loadBatch(g, b, w.scan); w.scan < b.NextOffset() {
				next = w.scan // a limit was reached
				break
			}
		}
	}
	w.scan = max(w.scan, next)
	var lost []batch.OffsetRange
	for _, l := range x.Lost {
		for gap := range g.passed.gaps(l.From, l.To) {
			lost = append(lost, batch.OffsetRange{From: gap.from, To: gap.to})
		}
	}
	if len(lost) > 0 {
		s.add(batch.Settled{Group: g.id, How: batch.SettledLost, Ranges: joined(lost)})
	}
}

// damageOf returns err if it reports a damaged log, and nil otherwise.
func damageOf(err *code.Error) *code.Error {
	if err != nil && err.Code == code.Quarantined {
		return err
	}
	return nil
}
