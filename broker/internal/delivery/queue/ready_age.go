// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"context"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// maxReadyReads bounds the messages that a scrape reads to find a group's longest wait. It reads more than
// one only if the first ones had a delay.
const maxReadyReads = 32

// readyMessages is the result of [group.View.FirstReady], with the locations of the messages.
type readyMessages struct {
	first       []location
	parkedSince int64
}

// readyOf runs on the shard's loop.
func readyOf(v *group.View, x *group.Info) (r readyMessages) {
	if x.Ready == 0 {
		return r
	}
	offsets, parkedSince := v.FirstReady(x.Name, maxReadyReads)
	r = readyMessages{first: make([]location, len(offsets)), parkedSince: parkedSince}
	for i, o := range offsets {
		r.first[i].offset = o
	}
	locate(v, r.first)
	return r
}

// since returns when the message that has waited longest became ready (us), or 0 if there is none. The
// result is too late if more than [maxReadyReads] messages precede that one.
func (r *readyMessages) since(ctx context.Context, s Shard) int64 {
	earliest := r.parkedSince
	var l last
	for _, at := range r.first {
		if ctx.Err() != nil {
			break
		}
		m := readTimes(s, &l, at)
		earliest = earlier(earliest, max(m.AppendTime, m.Due))
		if m.AppendTime != 0 && m.AppendTime >= earliest { // no later message was appended earlier
			break
		}
	}
	return earliest
}

// readTimes returns a message's append and due times, or zero if it cannot be read. A message in the object
// store is not downloaded, so its delay is unknown.
func readTimes(s Shard, l *last, at location) (m group.Message) {
	if !at.held {
		return m
	}
	v := s.View()
	if a, ok := s.(archive); ok && v.Tiered() && at.offset < v.LocalStart().Offset {
		m.AppendTime, _ = a.ArchivedAppendTime(at.offset)
		return m
	}
	if b, _, err := l.find(s, at.offset, at.sequence); err == nil {
		visitMeta(b, at.offset, func(meta *batch.Meta, offset uint64, appended int64) { m = group.MessageOf(meta, offset, appended) })
	}
	return m
}
