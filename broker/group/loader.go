// SPDX-License-Identifier: Apache-2.0

package group

import (
	"github.com/cespare/xxhash/v2"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// maxScans limits a shard's scans in flight, since each holds a read buffer.
const maxScans = 16

// loader reads an active group's outstanding messages into its backlog, within the limits.
type loader struct {
	g          *Group
	scan       uint64      // next offset to load
	scanAfter  int64       // earliest time to retry a failed scan
	loaded     bool        // parked and relocated messages are loaded
	parkedOnly bool        // too many messages are parked: no others are loaded
	reloadAt   int64       // when to reload (us), or 0; messages due from then on are not loaded
	unloaded   uint64      // delayed messages left out until reloadAt
	unloadAt   int64       // unloadDelayed is futile before this time
	pollAt     int64       // when to check whether other groups have freed memory (us), or 0
	damage     *code.Error // why the log cannot be read at scan

	lastScanned uint64 // ready messages that the latest scan has added
	readsKeys   bool   // the scan in flight is for backlog.unread
	full        bool   // the look-ahead or the memory prevented the latest scan
}

// HashKey returns the hash that represents a key. It is 0 only for a nil key.
func HashKey(key []byte) uint64 {
	if key == nil {
		return 0
	}
	return max(xxhash.Sum64(key), 1)
}

// MessageOf extracts the fields that affect delivery from a record's metadata.
func MessageOf(m *batch.Meta, offset uint64, appendTime int64) Message {
	due, expires := timesOf(m, appendTime)
	return Message{
		Offset: offset, AppendTime: appendTime, Due: due, Expires: expires, Key: HashKey(m.Key), Priority: m.Priority,
		Reserved: batch.IsReserved(m.Key),
	}
}

// timesOf returns when a record is due and when it expires (us), or 0 if it has no delay or no TTL.
func timesOf(m *batch.Meta, appendTime int64) (due, expires int64) {
	if m.Delay > 0 {
		due = appendTime + m.Delay.Microseconds()
	}
	if m.TTL > 0 {
		expires = appendTime + m.TTL.Microseconds()
	}
	return due, expires
}

// loadBatch loads a batch's messages from the given offset, as far as the limits allow. calls is the
// result of [Group.announcedCalls], or nil for a new batch.
func (l *loader) loadBatch(b batch.Batch, from uint64, calls []batch.Call) {
	to := min(b.NextOffset(), l.loadEnd())
	from = max(from, b.BaseOffset())
	quota := l.quota()
	if quota <= 0 || from >= to {
		return
	}
	l.scan = to
	if !l.g.keyed() && !b.Scheduled() && !l.g.filtered() && calls == nil && !l.g.env.log.hidesAny(b) {
		l.loadRange(from, to, b.AppendTime())
		return
	}
	var m batch.Meta
	for metas, next := b.Metas(), l.g.passed.gap(from); next < to && nextMeta(metas, &m); {
		o := metas.Offset()
		if quota == 0 {
			quota = l.quota() // it assumed the worst case for each message
		}
		if o >= to || quota <= 0 {
			l.scan = o
			return
		}
		if o < next {
			continue
		}
		if !l.g.filtered() || l.g.selects(o, m.Key) {
			message := MessageOf(&m, o, b.AppendTime())
			if calls != nil && l.g.boundBy(calls[o-b.BaseOffset()]) {
				message.Expires = calls[o-b.BaseOffset()].Expires
			}
			l.loadMessage(message)
			quota--
		} else { // the router could not read it, and it has been recovered since
			l.g.passed.add(o, o+1)
		}
		next = l.g.passed.gap(o + 1)
	}
}

// loadRouted loads a filtered group's messages from a batch that has just been routed, unless earlier ones
// remain to be loaded.
func (l *loader) loadRouted(b batch.Batch, calls []batch.Call) {
	l.g.env.dirty = true
	if l.loaded && l.g.passed.gap(l.scan) >= b.BaseOffset() {
		l.loadBatch(b, l.scan, calls)
	}
}

// loadRange loads messages that have no key, delay, TTL or priority.
func (l *loader) loadRange(from, to uint64, at int64) {
	g := l.g
	for gap := range g.passed.gaps(from, to) {
		if g.work.claims.byOffset.len() == 0 {
			g.work.backlog.put(item{offset: gap.from, to: gap.to, at: at, appended: at})
			continue
		}
		for o := gap.from; o < gap.to; {
			if g.claimed(o) {
				o++
				continue
			}
			end := o + 1
			for end < gap.to && !g.claimed(end) {
				end++
			}
			g.work.backlog.put(item{offset: o, to: end, at: at, appended: at})
			o = end
		}
	}
}

// wantScan requests a read of the log if the group has messages left to load and capacity for them.
func (l *loader) wantScan() {
	g := l.g
	l.pollAt = 0
	l.full = false
	if !l.loaded {
		if g.awaitsIndex() {
			return
		}
		g.reload()
	}
	l.followStart()
	if len(g.work.backlog.unread) > 0 {
		l.wantKeys()
		return
	}
	if g.scanner.running() || l.scan >= g.env.log.end || g.env.asOf < l.scanAfter {
		return
	}
	if 2*g.work.backlog.held >= uint64(g.env.limits.LookAhead) {
		l.full = true
		return
	}
	if next := g.passed.gap(l.scan); next > l.scan { // skip passed offsets
		if l.scan = min(next, g.env.log.end, max(l.scan, g.routedEnd())); l.scan == g.env.log.end {
			return
		}
	}
	if l.scan >= g.routedEnd() { // the router's progress causes a turn
		return
	}
	if g.env.log.inStore(l.scan) && !l.mayDownload() {
		if g.attended() { // a message far ahead may have a priority
			g.env.tierIndex.scan()
		}
		return
	}
	if g.scanner.backsOff(g.env, l.scan) {
		l.scanAfter, l.damage = g.scanner.retryAt, g.scanDamage
		return
	}
	// A read has a fixed cost, so wait until a worthwhile number of messages fits.
	worthwhile := max(minLookAhead/2, int64(g.work.backlog.held/4))
	if l.affordable() < worthwhile {
		l.unloadDelayed()
	}
	l.full = l.affordable() < worthwhile
	if l.full || g.env.scanning >= maxScans || l.scan >= l.loadEnd() {
		l.pollAt = g.env.asOf + scanAgain
		return
	}
	g.env.scanning++
	g.scanner.request(g.env, Scan{Group: g, From: l.scan, Calls: g.mayRepeatCalls()})
}

// followStart advances the scan position if the log's start has overtaken it, and loads the
// messages that were relocated from the skipped part.
func (l *loader) followStart() {
	g := l.g
	start := min(g.env.log.start, g.routedEnd())
	if l.scan >= start || l.parkedOnly {
		return
	}
	if g.env.log.relocated != nil {
		g.env.log.relocated.Below(start, func(m Message) bool {
			if m.Offset >= l.scan && !g.passed.has(m.Offset) {
				l.loadMessage(m)
			}
			return true
		})
	}
	l.scan = start
}

// scanned loads the result of a scan.
func (l *loader) scanned(x *Scanned) {
	g := l.g
	if l.readsKeys {
		l.readsKeys = false
		l.keysScanned(x)
		return
	}
	l.damage = damageOf(x.Err)
	g.scanDamage = l.damage
	if x.Err == nil || x.Scan.From != g.scanner.failedFrom {
		g.scanner.resetBackoff()
	}
	if x.Err != nil {
		g.scanner.backOff(g.env, x, maxScanAgain)
	}
	if x.failed() {
		l.scanAfter = g.env.asOf + scanAgain
		return
	}
	next, held := x.Next, g.work.backlog.held
	read := x.Batches
	l.followStart()
	for i, b := range x.Batches {
		if b.HasOffsets() && b.NextOffset() > l.scan {
			l.loadBatch(b, l.scan, g.announcedCalls(x.Batches, i))
			if l.scan < b.NextOffset() {
				next = l.scan        // a limit was reached
				read = x.Batches[:i] // each later skip would add a range
				break
			}
		}
	}
	l.scan = max(l.scan, min(next, g.routedEnd()))
	l.lastScanned = g.work.backlog.held - held
	g.settleLost(x.Lost)
	g.settleSkips(read)
}

// settleLost settles the outstanding offsets among those that the log lacks.
func (g *Group) settleLost(spans []Span) {
	var lost []batch.OffsetRange
	for _, span := range spans {
		for gap := range g.passed.gaps(span.From, span.To) {
			lost = append(lost, batch.OffsetRange{From: gap.from, To: gap.to})
		}
	}
	if len(lost) > 0 {
		g.addLost(joined(lost))
	}
}

// damageOf returns err if it reports a damaged log, and nil otherwise.
func damageOf(err *code.Error) *code.Error {
	if err != nil && err.Code == code.Quarantined {
		return err
	}
	return nil
}

// restart abandons the scan in flight and forgets what was loaded.
func (l *loader) restart() {
	l.g.scanner.abandon()
	l.readsKeys = false
	l.loaded, l.reloadAt, l.unloaded, l.damage = false, 0, 0, nil
}

// load sets the scan position and loads the parked and relocated messages.
func (l *loader) load() {
	g := l.g
	l.scan = min(max(g.cursor(), g.env.log.start), g.routedEnd())
	if g.awaitsIndex() {
		return
	}
	if g.env.log.relocated != nil {
		g.env.log.relocated.Below(l.scan, func(m Message) bool {
			if !l.parkedOnly && !g.passed.has(m.Offset) {
				l.loadMessage(m)
			}
			return true
		})
	}
	l.loaded = true
	for _, o := range sortedKeys(g.parked) {
		a := g.parked[o]
		if g.work.claims.byOffset.has(o) {
			continue
		}
		if a.Retry {
			g.work.backlog.hold(a.Key)
		}
		g.work.backlog.loadParked(a)
	}
}

// loadMessage queues an outstanding message unless it is claimed, hidden, or due after the next reload.
func (l *loader) loadMessage(m Message) {
	g := l.g
	if g.work.claims.byOffset.has(m.Offset) {
		return
	}
	if g.hides(m) {
		g.skipHidden(m)
		return
	}
	if l.reloadAt != 0 && m.Due >= l.reloadAt {
		l.unloaded++
		return
	}
	g.env.log.notePriority(m.Priority)
	g.work.backlog.place(itemOf(m, g.keyed()), m.Due)
}
