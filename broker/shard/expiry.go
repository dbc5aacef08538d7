// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// ExpiryScan asks the caller to find the records of a cache that are older than [Cleanup.Retention].
//
// Unlike a TTL, the retention is in no record and no index, so a change applies to all that is stored.
// Append times rise with offsets, which makes expiry a position that moves through the log:
//
//  1. The caller reads the stored records from Next on, in offset order, and passes them to
//     [ExpiryScan.Judge] a page at a time.
//  2. It submits each result. The core appends a tombstone for each key that still has the record.
//  3. At the first record that is too young, the caller returns the scan in [ExpiryScanned].
//  4. Compaction deletes the segments that hold the expired records.
//
// The position is not stored. A new leader starts at the earliest offset.
type ExpiryScan struct {
	expiry
	rules Cleanup
	until int64 // records appended by then (us) are too old

	kept       int // old records to which the retention does not apply
	lookalikes int // live ones of unknown origin that a Kafka client may have written
}

// expiry is the progress of all scans under the same settings.
type expiry struct {
	next     uint64 // offset of the first record that is not judged
	appended int64  // its append time (us), or 0 if unknown
	overdue  uint64 // sequence after the last batch that holds a record past its retention
	unknown  int64  // live records of unknown origin that were kept
}

// StoredRecord is one record of an [ExpiryScan].
type StoredRecord struct {
	batch.Meta
	Offset, Sequence uint64
	AppendTime       int64
	Origin           batch.Origin
}

// Expire deletes keys whose records are past the retention. The response waits for the commit.
type Expire struct {
	To      any
	rules   Cleanup
	records []StoredRecord
}

// ExpiryScanned ends an [ExpiryScan]. If Err is nil, every [Expire] of the scan has succeeded.
type ExpiryScanned struct {
	Scan *ExpiryScan
	Err  error
	To   any
}

func (*Expire) shardEvent()       {}
func (ExpiryScanned) shardEvent() {}

// Len returns the number of keys to delete.
func (e *Expire) Len() int { return len(e.records) }

// Next returns the offset at which the scan continues.
func (s *ExpiryScan) Next() uint64 { return s.next }

// Judge takes all stored records from [ExpiryScan.Next] up to the offset end, in offset order. It
// returns the request for those that have expired, which refers to their keys' bytes, and whether the
// scan continues. live reports whether a record is its key's committed value.
func (s *ExpiryScan) Judge(page []StoredRecord, end uint64, live func(*StoredRecord) bool) (ev *Expire, more bool) {
	ev = &Expire{rules: s.rules}
	for i := range page {
		r := &page[i]
		if r.AppendTime > s.until {
			s.next, s.appended = r.Offset, r.AppendTime
			return ev, false
		}
		if !s.rules.covers(r.Origin) {
			s.noteKept(r, live)
			continue
		}
		s.overdue = max(s.overdue, r.Sequence+1)
		if r.Key != nil && !r.Null && live(r) {
			ev.records = append(ev.records, *r)
		}
	}
	s.next, s.appended = max(s.next, end), 0
	return ev, true
}

// Unknown returns how many live records the scans have kept in spite of a delete policy, because their
// origin is unknown and the operator has not decided.
func (s *ExpiryScan) Unknown() int64 {
	if !s.rules.DeletePolicy || s.rules.KeepUnknown {
		return 0
	}
	return s.unknown
}

// InDoubt reports whether the operator should hear of the records of unknown origin that were kept.
// Without a delete policy, that takes a majority that looks like Kafka's: the cache may be a topic
// whose policy was never stored.
func (s *ExpiryScan) InDoubt() bool {
	if s.rules.DeletePolicy || s.rules.KeepUnknown {
		return s.Unknown() > 0
	}
	return 2*s.lookalikes > s.kept
}

// Rules returns the settings that the scan applies.
func (s *ExpiryScan) Rules() Cleanup { return s.rules }

// noteKept counts an old record to which the retention does not apply.
func (s *ExpiryScan) noteKept(r *StoredRecord, live func(*StoredRecord) bool) {
	s.kept++
	if r.Origin != batch.OriginUnknown || !live(r) {
		return
	}
	s.unknown++
	if r.LikeKafka() {
		s.lookalikes++
	}
}

// startExpiry starts a scan if a record may have expired, and reports whether it did.
func (c *compactor) startExpiry(now int64, eff *Effects) bool {
	rules := c.cfg.Cleanup
	until := c.log.at(now) - rules.Retention.Microseconds()
	switch {
	case rules.Retention == 0, now < c.expireAt:
		return false
	case c.staleLimits: // the retention may have been raised
		return false
	case c.log.full: // tombstones are records
		return false
	case c.cfg.Importing: // they would take the offsets of the source's records
		return false
	case c.expiry.next >= c.log.ceiling, c.expiry.appended > until:
		return false
	}
	c.compacting = true
	eff.Expiry = &ExpiryScan{expiry: c.expiry, rules: rules, until: until}
	return true
}

// expire appends the tombstones. Like relocate, it decides in append order, or it could delete a
// value that was written after the scan.
func (c *compactor) expire(now int64, ev *Expire, eff *Effects) {
	if err := c.checkExpire(ev); err != nil {
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: err})
		return
	}
	var gone [][]byte
	for i := range ev.records {
		r := &ev.records[i]
		if n, known := c.keys.newest(r.Key); known && !n.gone && n.Offset == r.Offset {
			gone = append(gone, r.Key)
		}
	}
	if len(gone) > 0 {
		c.keys.appendExpired(now, gone, c.log.at(now), batch.OriginKafka, eff)
	}
	c.replies.respondAfterPending(Answer{To: ev.To}, eff)
}

func (c *compactor) checkExpire(ev *Expire) *code.Error {
	switch {
	case c.log.refusal() != nil:
		return c.log.refusal()
	case !c.keys.ready():
		return code.New(code.Opening, "the shard's key index is not ready").Retry(keysSoon)
	case ev.rules != c.cfg.Cleanup || c.staleLimits:
		return code.New(code.Conflict, "expire keys: the retention has changed, or may have")
	case c.log.full:
		return code.New(code.StorageFull, "expire keys: storage is full")
	}
	return nil
}

// finishExpiry keeps the progress of a scan. The pause before the next one lets compaction run.
func (c *compactor) finishExpiry(now int64, ev ExpiryScanned, eff *Effects) {
	c.compacting = false
	pause := c.cfg.Cleanup.Interval() / 2
	switch {
	case ev.Err != nil:
		pause = max(pause, time.Second)
	case ev.Scan.rules == c.cfg.Cleanup:
		c.expiry = ev.Scan.expiry
	}
	c.expireAt = now + pause.Microseconds()
	eff.Answers = append(eff.Answers, Answer{To: ev.To})
}

// pastRetention reports whether the oldest segment must go, because it or a later one holds expired
// records. It waits until all its own records are judged and as old, so that none is relocated in vain.
func (c *compactor) pastRetention(at int64, oldest, next Segment) bool {
	return !c.staleLimits && c.expiry.overdue > oldest.BaseSequence && c.expiry.next >= next.BaseOffset &&
		at-oldest.LastAppendTime >= c.cfg.Cleanup.Retention.Microseconds()
}
