// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file refuses a due time that a queue's age limit would not let a message reach (Q3). It leaves streams
// alone, because their subscribers get a delayed record at once.

func (q *groupDriver) limitsAge() bool { return q.cfg.KeepUnsettled && q.cfg.MaxAge > 0 }

// checkDelays returns an error for the first record of a batch that would be too old when it is due. The error
// has the record's index, so that a client can send the others again.
func (q *groupDriver) checkDelays(b batch.Batch) *code.Error {
	if !q.limitsAge() || !b.Scheduled() {
		return nil
	}
	var m batch.Meta
	for metas, i := b.Metas(), uint64(0); ; i++ {
		if ok, _ := metas.Next(&m); !ok { // the batch was validated on arrival
			return nil
		}
		if m.Delay >= q.cfg.MaxAge {
			return code.New(code.BadRequest, "push refused: the queue's max_age of %v ends before the delay of %v: "+
				"shorten the delay, or raise max_age", q.cfg.MaxAge, m.Delay).With(code.DetailIndex, i)
		}
	}
}

// checkReschedule is like [groupDriver.checkDelays] for a command. A message that is old already may still be made
// due at once.
func (q *groupDriver) checkReschedule(now int64, x *group.Command) *code.Error {
	if x.Op != group.Reschedule || !q.limitsAge() || x.At <= q.log.at(now) || q.groups.Applied(x.ID) {
		return nil
	}
	for _, m := range x.Messages {
		if x.At-m.AppendTime >= q.cfg.MaxAge.Microseconds() {
			return code.New(code.BadRequest, "message %d reaches the queue's max_age of %v before the new delivery time: "+
				"choose an earlier time, or raise max_age", m.Offset, q.cfg.MaxAge)
		}
	}
	return nil
}
