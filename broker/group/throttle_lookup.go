// SPDX-License-Identifier: Apache-2.0

package group

import (
	"cmp"
	"slices"

	"margay.dev/wire/batch"
)

// A group loads keys only while it needs them. A message that it delivered before then is parked without its key, and
// looks like one that has none. While keys have limits, such a retry therefore waits in backlog.unread once it is due,
// until its record has been read. Its next failure stores the key.

// looksUpKeys reports whether a retry without a key must have its record read. With key order it must not, because a
// retry unlocks the key that it was parked with.
func (s *state) looksUpKeys() bool {
	return limitsKeys(s.settings.Throttle) && !s.settings.OrderByKey
}

// awaitKey keeps a ready retry until its key is known.
func (b *backlog) awaitKey(it item) {
	b.unread = slices.Insert(b.unread, b.unreadBelow(it.offset), it)
}

// unreadBelow returns how many messages of b.unread precede an offset.
func (b *backlog) unreadBelow(offset uint64) int {
	n, _ := slices.BinarySearchFunc(b.unread, offset, func(it item, offset uint64) int { return cmp.Compare(it.offset, offset) })
	return n
}

// noteKey sets the key of the message at an offset, if it is in b.unread.
func (b *backlog) noteKey(offset, key uint64) {
	for i := b.unreadBelow(offset); i < len(b.unread) && b.unread[i].offset == offset; i++ {
		b.unread[i].key = key
	}
}

// endLookup queues the messages of b.unread in the offsets [from, to), with the keys that were noted.
func (b *backlog) endLookup(from, to uint64) {
	i, j := b.unreadBelow(from), b.unreadBelow(to)
	if i >= j {
		return
	}
	for _, it := range b.unread[i:j] {
		b.enqueue(it)
	}
	if i == 0 { // the usual case must not move the rest
		b.unread = b.unread[j:]
	} else {
		b.unread = slices.Delete(b.unread, i, j)
	}
	if len(b.unread) == 0 {
		b.unread = nil
	}
}

// wantKeys looks up the keys of backlog.unread. It precedes other scans, or a backlog would starve the retries.
func (l *loader) wantKeys() {
	g := l.g
	b, log := &g.work.backlog, &g.env.log
	early := b.unreadBelow(log.start)
	if early > 0 && log.relocated != nil {
		log.relocated.Below(b.unread[early-1].offset+1, func(m Message) bool {
			b.noteKey(m.Offset, m.Key)
			return true
		})
	}
	switch {
	case early > 0:
		b.endLookup(0, log.start)
		l.pollAt = g.env.asOf // this turn may have dispatched already
	case g.scanner.running(): // its result causes a turn
	case g.env.scanning >= maxScans:
		l.pollAt = g.env.asOf + scanAgain
	default:
		g.env.scanning++
		l.readsKeys = true
		g.scanner.request(g.env, Scan{Group: g, From: b.unread[0].offset})
	}
}

// keysScanned queues the retries that a scan has covered. If it failed, the first proceeds without a key: its delivery
// must read the same record, and reports the fault.
func (l *loader) keysScanned(x *Scanned) {
	b := &l.g.work.backlog
	var m batch.Meta
	for _, read := range x.Batches {
		if !read.HasOffsets() {
			continue
		}
		for metas := read.Metas(); nextMeta(metas, &m); {
			b.noteKey(metas.Offset(), HashKey(m.Key))
		}
	}
	// A message below the start was relocated meanwhile, so the scan may have missed it.
	b.endLookup(max(x.Scan.From, l.g.env.log.start), max(x.Next, x.Scan.From+1))
}
