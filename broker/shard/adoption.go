// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// A shard that is added to a queue has no groups. It would drop or refuse unmatched messages, and delete those that
// its first group settles. So it copies the groups of shard 0 first:
//
//  1. The shard is closed while its log has no committed [batch.Adopted]. It refuses records, last wills, consumers,
//     and the commands and queries of groups.
//  2. Its leader reads the committed groups of shard 0, and steps [Adopt].
//  3. The core appends the groups and the entry. They commit on a majority.
//
// Step 2 misses a command that shard 0 applies later. The response to that command reports the added shards, and
// the client repeats it there. Step 1 holds the repetition back, so step 3 cannot undo it.

// retryClosed is short, because an adoption usually takes one request and one flush.
const retryClosed = 20 * time.Millisecond

// Adopt opens an added shard of a queue. The caller must have read Groups after this core began to lead. The
// response waits until the shard is open.
type Adopt struct {
	Groups []group.Original
	To     any
}

func (*Adopt) shardEvent() {}

// adoption is the length of the log after the batch with its [batch.Adopted], or 0 if it has none. The batch may be
// pending.
type adoption uint64

func (a adoption) entries() []batch.Entry {
	if a == 0 {
		return nil
	}
	return []batch.Entry{batch.Adopted{}}
}

// cut forgets the entry if the batches from sequence at onwards include it.
func (a *adoption) cut(at uint64) {
	if at < uint64(*a) {
		*a = 0
	}
}

// closed reports whether step 1 applies.
func (seq *sequencer) closed() bool {
	return seq.cfg.Added && (seq.adoption == 0 || seq.mark < uint64(seq.adoption))
}

// checkOpen returns the refusal of step 1, or nil. No verdict may store it, because the request is sent again.
func (seq *sequencer) checkOpen() *code.Error {
	if !seq.closed() {
		return nil
	}
	return code.New(code.Opening, "shard %d was added to the queue, and has yet to copy the groups of shard 0", seq.cfg.Shard).Retry(retryClosed)
}

// adopt is step 3. It also runs in the read-only mode, because a copy without its batches would repeat it.
func (q *groupDriver) adopt(now int64, ev *Adopt, eff *Effects) {
	a := Answer{To: ev.To, Err: q.check()}
	if a.Err == nil && q.log.closed() && q.log.adoption == 0 {
		q.open(q.log.at(now)) // first, because it restarts the lifetimes of temporary groups
		unused := q.log.nextOffset == 0
		q.log.beginControl(now, entrySize*int64(len(ev.Groups)+1), eff)
		q.step(now, eff, func() {
			// A failover has left these groups, and shard 0 may have changed or deleted them since. A shard that
			// has used offsets may have lost the entry in a repair instead, and must keep its groups' progress.
			if unused {
				q.groups.DeleteAll()
			}
			a.Err = q.groups.Adopt(ev.Groups)
		})
		if a.Err == nil {
			q.log.adoption = adoption(q.log.length)
		}
	}
	q.replies.respondAfterPending(a, eff)
}

// inspect handles an [Inspect]. A closed shard refuses it, because it would seem to lack the groups.
func (q *groupDriver) inspect(now int64, ev *Inspect, eff *Effects) {
	closed := q.log.checkOpen()
	if closed == nil {
		q.step(now, eff, func() { ev.Look(q.groups.View()) })
	}
	q.replies.respondAfterPending(Answer{To: ev.To, Err: cmp.Or(q.log.lost, closed)}, eff)
}
