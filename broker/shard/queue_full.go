// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"margay.dev/wire/code"
)

const (
	// recountPause is the least time between two counts of a queue that stays at its limit.
	recountPause = 100 * time.Millisecond
	// limitPrecision is the part of the size limit below which a difference is not worth a count or a read.
	limitPrecision = 16
)

// fill enforces the size limit of a queue that refuses pushes instead of deleting messages (Q7).
//
//  1. A count of the unsettled bytes visits every unsettled message, so most pushes cannot afford one.
//  2. The latest count plus the bytes appended since is an upper bound. A push below it is accepted.
//  3. If the bound reaches the limit, the queue counts again, and refuses pushes if that reaches it too.
//
// The limit is soft: the push that crosses it is stored. Only the leader decides, and nothing is stored.
type fill struct {
	counted  int64       // unsettled and pending bytes at the latest count
	appended int64       // bytes of records since that count
	at       int64       // time of that count (us)
	changes  uint64      // [group.Groups.Changes] at that count
	valid    bool        // false if the next push needs a new count
	refusal  *code.Error // the error for that count, once a push has needed it
}

// refusesAtLimit reports whether MaxBytes refuses pushes, and so deletes nothing.
func (cfg *Config) refusesAtLimit() bool {
	return cfg.KeepUnsettled && cfg.MaxBytes > 0 && !cfg.DropOldest && !cfg.Memory
}

// checkFill returns an error if the queue must refuse a push. The caller must not ask for a batch that settles
// a message, because settlements are what empties the queue.
func (q *groupDriver) checkFill(now int64, eff *Effects) *code.Error {
	if !q.cfg.refusesAtLimit() {
		return nil
	}
	f := &q.fill
	if q.needsRecount(now) {
		q.recount(now, eff)
	}
	if f.counted+f.appended < q.cfg.MaxBytes {
		return nil
	}
	q.groups.ExpireSoon()
	if f.refusal == nil {
		// Clients tell this refusal from a quota's by the shard.
		f.refusal = code.New(code.StorageFull, "%s", q.describeFull()).
			With(code.DetailLimit, uint64(q.cfg.MaxBytes)).With(code.DetailShard, uint64(q.cfg.Shard)).Retry(recountPause)
	}
	own := *f.refusal // a response may add details
	return &own
}

func (q *groupDriver) describeFull() string {
	return fmt.Sprintf("the queue is full: shard %d has reached max_bytes (%d), because %s; or raise max_bytes",
		q.cfg.Shard, q.cfg.MaxBytes, q.groups.Holder())
}

// UnknownBytes is the argument of [Core.WhyFull] if the caller has not counted the unsettled bytes.
const UnknownBytes int64 = math.MaxInt64

// WhyFull returns the reason if the shard is a queue that refuses pushes at its size limit, and otherwise "".
// maxUnsettled is an upper bound of [Core.UnsettledBytes]. The queue counts only if every bound reaches the limit.
func (c *Core) WhyFull(maxUnsettled int64) string {
	q := c.queue
	f := &q.fill
	if !q.cfg.refusesAtLimit() {
		return ""
	}
	if f.valid && f.changes == q.groups.Changes() && f.counted+f.appended < q.cfg.MaxBytes { // step 2
		return ""
	}
	if min(maxUnsettled, q.retainedBytes()) < q.cfg.MaxBytes {
		return ""
	}
	// The count is not kept. It would postpone that of the next push, which may follow a settlement.
	if c.UnsettledBytes(nil) < q.cfg.MaxBytes {
		return ""
	}
	return q.describeFull()
}

// retainedBytes is what a count would find if no retained message were settled. It visits no message.
func (q *groupDriver) retainedBytes() int64 {
	bytes := q.places.allBytes + q.groups.ReplyBytes()
	for i := range q.sizes.blocks {
		bytes += q.sizes.blocks[i].all.stored
	}
	return bytes
}

func (q *groupDriver) needsRecount(now int64) bool {
	f := &q.fill
	switch {
	case !f.valid, f.changes != q.groups.Changes(): // a new group or a seek can make settled messages count again
		return true
	case f.counted+f.appended < q.cfg.MaxBytes:
		return false
	case f.appended >= q.cfg.MaxBytes/limitPrecision: // fast workers may have settled all of that
		return true
	default:
		return now >= f.at+recountPause.Microseconds()
	}
}

// recount counts the unsettled bytes. If the result is a rough estimate, it asks for a measurement.
func (q *groupDriver) recount(now int64, eff *Effects) {
	live, readings := q.readSizes(nil) // see noteSegments
	q.fill = fill{counted: q.unsettledBytes(readings), at: now, changes: q.groups.Changes(), valid: true}
	for i := range q.log.pending {
		if b := q.log.pending[i].batch; b.HasOffsets() {
			q.fill.counted += int64(b.Size())
		}
	}
	if q.sizes.doubt(readings) > q.cfg.MaxBytes/limitPrecision {
		eff.Measure = cmp.Or(eff.Measure, q.sizes.plan(now, live, readings))
	}
}

// noteSegments lets the next count include the segments that precede the replay, and whatever else has grown
// without a push, such as the replies.
func (q *groupDriver) noteSegments(segments []Segment) {
	if q.cfg.refusesAtLimit() {
		q.sizes.addUnseen(q.log, segments)
		q.fill.valid = false
	}
}
