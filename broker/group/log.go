// SPDX-License-Identifier: Apache-2.0

package group

import (
	"math"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// logView describes which messages the shard's log holds, and where.
type logView struct {
	start     uint64      // committed start offset
	gone      uint64      // start offset once pending deletions commit
	end       uint64      // offset after the last committed record
	deleted   ranges      // by repairs, and the listed skips
	reserved  ranges      // the part of deleted that may never have held messages
	relocated Carried     // nil if the log never relocates messages
	damage    *code.Error // why relocated messages cannot be found, if the log is damaged
	cache     bool        // the keys decide what compaction keeps, and not the groups
	sought    int64       // when a request last needed relocated messages that were not indexed (us), or 0

	listed        []batch.OffsetRange // see [Groups.NoteSkips]
	skips         ranges              // the offsets in listed
	restoreSkips  []batch.OffsetRange // see [Groups.NoteRestoreSkips]
	unlistedBelow uint64              // see [Groups.NoteUnlistedSkips]

	tiered      bool
	localStart  uint64 // offset at which a tiered log's files begin; 0 for other logs
	prioritized bool   // this leader has seen a message with a priority
}

// CursorEnd starts a group after the last committed message.
const CursorEnd = math.MaxUint64

// cursorAt returns the first offset at or after cursor that still holds a message, or the end of
// the log. Only relocated messages exist below the log's start.
func (v *env) cursorAt(cursor uint64) (uint64, *code.Error) {
	l := &v.log
	first := l.first()
	switch {
	case cursor == CursorEnd:
		return l.end, nil
	case cursor > l.end:
		return 0, code.New(code.OutOfRange, "a group cannot begin at offset %d: the log holds offsets %d up to %d", cursor, first, l.end).
			With(code.DetailEarliest, first).With(code.DetailLatest, l.end)
	case cursor > first && l.insideRestoreSkip(cursor): // a mistyped offset would settle every restored message
		return 0, code.New(code.OutOfRange, "a group cannot begin at offset %d: a restore or promotion has skipped it", cursor).
			With(code.DetailEarliest, first).With(code.DetailLatest, l.end)
	case cursor >= first || l.relocated == nil:
		return max(cursor, first), nil
	case !l.relocated.Ready():
		return 0, v.requestIndex()
	}
	at := first
	l.relocated.Below(first, func(m Message) bool {
		if m.Offset >= cursor {
			at = m.Offset
		}
		return m.Offset < cursor
	})
	return at, nil
}

// isQueue reports whether the log keeps a message until its groups have settled it.
func (l *logView) isQueue() bool { return l.relocated != nil && !l.cache }

// requestIndex notes that a request needs the relocated messages, and returns the error that makes it retry.
func (v *env) requestIndex() *code.Error {
	v.log.sought = v.asOf
	return code.New(code.Opening, "the shard is still indexing messages relocated by compaction").Retry(20 * time.Millisecond)
}

// needsIndex reports whether the group depends on the index of relocated messages. Building that reads the whole
// log, so a cache's group proceeds without it if it has nothing below the start. The start does not move meanwhile.
func (g *Group) needsIndex() bool { return g.env.log.isQueue() || g.oldestKept() < g.env.log.first() }

// awaitsIndex reports whether the group cannot load its messages, because the relocated ones are not indexed.
func (g *Group) awaitsIndex() bool {
	relocated := g.env.log.relocated
	return relocated != nil && !relocated.Ready() && g.needsIndex()
}

// base returns the base of the totals for a group that starts at cursor: the end of the log minus
// the number of messages that the group will see.
func (l *logView) base(cursor uint64) uint64 {
	first := l.first()
	if l.relocated == nil || cursor >= first {
		return cursor
	}
	base := first
	l.relocated.Below(first, func(m Message) bool {
		if m.Offset >= cursor {
			base--
		}
		return true
	})
	return base
}

func (l *logView) placeOf(offset uint64) uint64 {
	if l.relocated == nil || offset >= l.start {
		return 0
	}
	return l.relocated.Place(offset)
}

// holds reports whether a committed offset is in the log's segments, or that of a relocated message.
func (l *logView) holds(offset uint64) bool { return offset >= l.start || l.placeOf(offset) != 0 }

// KeyedCarried is a [Carried] that also knows the messages' keys. Groups with a filter need that.
type KeyedCarried interface {
	Carried
	// KeysBelow calls f for the relocated messages below offset, in order. f must not keep the key.
	KeysBelow(offset uint64, f func(m Message, key []byte))
	// KeysReady reports whether the locations and the keys have been loaded.
	KeysReady() bool
}

// Carried locates messages that compaction has relocated.
type Carried interface {
	// Place returns the sequence of the batch that a message was relocated to, or 0.
	Place(offset uint64) uint64
	// Below calls f for the relocated messages below offset, in order, until f returns false.
	Below(offset uint64, f func(Message) bool)
	// Ready reports whether the locations have been loaded.
	Ready() bool
}

// first returns the log's start, including pending deletions. A group that started earlier would
// wait forever for messages that are about to be deleted.
func (l *logView) first() uint64 { return max(l.start, l.gone) }
