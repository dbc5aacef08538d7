// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"

	"margay.dev/client/internal/fold"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// DefaultWatchBuffer is the default for [WatchBuffer], in bytes.
const DefaultWatchBuffer = 1 << 20

// WatchOption configures a [Watch] or [Mirror].
type WatchOption interface{ applyWatch(w *watchConfig) }

// PlaceOption is a start position for a [Watch] or [Subscription]. See [FromPosition].
type PlaceOption interface {
	SubscribeOption
	WatchOption
}

// StatusOption applies to a [Watch], [Subscription] or [Consumer]. See [OnStatus].
type StatusOption interface {
	SubscribeOption
	WatchOption
	ConsumeOption
}

type watchConfig struct {
	selection
	snapshot bool
	versions bool // starts at version
	version  uint64
	position *position
	starts   int
	conflate bool
	buffer   int64
	onStatus func(Status)
	problems []error
}

type watchOption func(w *watchConfig)

func (o watchOption) applyWatch(w *watchConfig) { o(w) }

func watchStart(o func(w *watchConfig)) WatchOption {
	return watchOption(func(w *watchConfig) {
		w.starts++
		o(w)
	})
}

// FromNow delivers only new changes. It is the default.
func FromNow() WatchOption { return watchStart(func(*watchConfig) {}) }

// WithSnapshot first delivers each existing value as a [Put], then [SnapshotComplete] even if there
// were none, and then all later changes.
func WithSnapshot() WatchOption { return watchStart(func(w *watchConfig) { w.snapshot = true }) }

// FromVersion delivers the changes after the given version. It requires a single [Key] or a cache
// with one shard. Otherwise use [FromPosition]. If a [Record.ShardKey] has put the key in another shard
// than its own, the watch fails with [ErrUnsupported].
func FromVersion(version uint64) WatchOption {
	return watchStart(func(w *watchConfig) { w.versions, w.version = true, version })
}

// Conflate lets a key's newer change replace an unread older one, so that a slow reader sees only
// the latest state. [Change.Skipped] counts the replaced changes.
func Conflate() WatchOption { return watchOption(func(w *watchConfig) { w.conflate = true }) }

// WatchBuffer limits the bytes buffered for the reader. A watch that exceeds it catches up from the
// log later, without holding up other watches. The default is [DefaultWatchBuffer].
func WatchBuffer(bytes int64) WatchOption {
	return watchOption(func(w *watchConfig) {
		if bytes < 1 {
			w.problems = append(w.problems, fmt.Errorf("watch buffer of %d bytes: want at least 1", bytes))
		}
		w.buffer = bytes
	})
}

// placeOption is FromPosition.
type placeOption struct {
	at  *position
	err error
}

func (o placeOption) applySubscribe(s *subscribeConfig) {
	s.starts++
	if o.err != nil {
		s.problems = append(s.problems, o.err)
	}
	s.kind, s.position = wire.StartOffset, o.at
}

func (o placeOption) applyWatch(w *watchConfig) {
	w.starts++
	if o.err != nil {
		w.problems = append(w.problems, o.err)
	}
	w.position = o.at
}

type statusOption func(Status)

func (o statusOption) applySubscribe(s *subscribeConfig) { s.onStatus = o }
func (o statusOption) applyWatch(w *watchConfig)         { w.onStatus = o }

// check validates the options and returns each shard's start, or nil to start now.
func (w *watchConfig) check(what string, r *route, shards []uint32) ([]fold.Start, *Error) {
	fail := func(format string, args ...any) ([]fold.Start, *Error) {
		return nil, code.New(code.BadRequest, what+": "+format, args...)
	}
	if err := w.selection.check(what); err != nil {
		return nil, err
	}
	switch {
	case len(w.problems) > 0:
		return fail("%w", w.problems[0])
	case w.starts > 1:
		return fail("got %d start options: use only one", w.starts)
	case w.versions && len(shards) > 1:
		return fail("FromVersion requires one shard, but the watched keys span %d shards: use FromPosition", len(shards))
	case w.versions:
		return []fold.Start{{Offset: w.version}}, nil
	case w.position == nil:
		return nil, nil
	case w.position.log != r.info.Log:
		return fail("the position belongs to another log, perhaps to a deleted one of this name")
	}
	starts := make([]fold.Start, len(shards))
	for i, s := range shards {
		at, ok := w.position.find(s)
		if !ok {
			return fail("the position does not cover shard %d", s)
		}
		starts[i] = fold.Start{Offset: at.next, Generation: at.generation}
	}
	return starts, nil
}
