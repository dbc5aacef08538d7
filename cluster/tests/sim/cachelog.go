// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"margay.dev/broker/host"
	"margay.dev/cluster/internal/history/cache"
	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
)

// cacheLog is the history of a cache, with the time span of each attempt.
type cacheLog struct {
	cache.Recorder

	spans []span
}

type span struct{ from, to time.Duration }

func (l *ledger) begin(a cache.Attempt) cache.ID {
	l.cache.spans = append(l.cache.spans, span{l.w.now, -1})
	return l.cache.Begin(a)
}

func (l *ledger) end(id cache.ID, a cache.Answer) {
	l.cache.spans[id].to = l.w.now
	l.cache.End(id, a)
}

// checkCacheHistory checks that the cache's history is linearizable.
func (l *ledger) checkCacheHistory() {
	for id, s := range l.cache.spans {
		l.cache.Times(cache.ID(id), l.w.wallAtLeast(s), l.w.wallAtMost(s))
	}
	for _, v := range l.cache.Check() {
		l.w.violate("%s", v)
	}
}

// auditCaches reads every key of every cache.
func (w *world) auditCaches() bool {
	for _, l := range w.ledgers {
		if l.plan.cachers == 0 {
			continue
		}
		c := &cacher{w: w, plan: l.plan, ledger: l, name: "reader of all", versions: map[string]uint64{}}
		for _, key := range allKeys() {
			before := l.cache.Counts()[cache.Get]
			for try := 0; l.cache.Counts()[cache.Get] == before; try++ {
				if try == 20 {
					w.violate("R6 %s: key %c cannot be read", l.plan.Name, key)
					return false
				}
				w.runUntil(w.now + time.Duration(try)*50*time.Millisecond)
				c.sendGet([]string{string(key)}, false)
				if !w.await("a read", func() bool { return c.pendingRead == 0 }) {
					return false
				}
			}
		}
		if c.conn != nil {
			c.conn.leave()
		}
	}
	return true
}

// checkKeys compares a shard's key index with a plain replay of its log.
func (l *ledger) checkKeys(s *host.Shard) {
	v := s.View()
	if v.Keys == nil {
		return
	}
	replayed, err := replayKeys(s, v.Start.Sequence, v.Mark)
	if err != nil {
		return // an injected disk fault
	}
	if seq, offset := v.Keys.AsOf(); seq != v.Mark || offset != v.Ceiling {
		l.w.violate("C1 %s: the index is as of %d, offset %d; committed is %d, offset %d", l.plan.Name, seq, offset, v.Mark, v.Ceiling)
	}
	have := map[string]keyindex.Entry{}
	v.Keys.Ascend("", "", false, func(key string, e keyindex.Entry) bool {
		have[key] = e
		return true
	})
	for _, key := range slices.Sorted(maps.Keys(replayed)) {
		want, e := replayed[key], have[key]
		delete(have, key)
		switch {
		case !want.exists || !v.Holds(want.Entry, 0):
			if e.Sequence != 0 && v.Holds(e, 0) {
				l.w.violate("C1 %s: key %q is gone since offset %d, and the index has offset %d", l.plan.Name, key, want.Offset, e.Offset)
			}
		case e.Offset != want.Offset, e.Sequence != want.Sequence, e.Until != want.Until:
			l.w.violate("C1 %s: key %q has offset %d in batch %d until %d, and the index says %d in %d until %d", l.plan.Name, key,
				want.Offset, want.Sequence, want.Until, e.Offset, e.Sequence, e.Until)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(have)) {
		if v.Holds(have[key], 0) {
			l.w.violate("C1 %s: the index has key %q at offset %d, and the log does not", l.plan.Name, key, have[key].Offset)
		}
	}
}

// newestRecord is the newest record of a key.
type newestRecord struct {
	keyindex.Entry

	exists bool
}

// replayKeys reads a range of the log. The highest offset of a key wins, wherever it is stored.
func replayKeys(s *host.Shard, from, to uint64) (map[string]newestRecord, error) {
	replayed := map[string]newestRecord{}
	for seq := from; seq < to; {
		chunk, err := s.Read(nil, seq, 1)
		if err != nil || len(chunk) == 0 {
			return nil, fmt.Errorf("nothing at %d: %w", seq, err)
		}
		b := batch.Batch(chunk)
		b = b[:b.Size()]
		seq = b.Sequence() + 1
		if b.IsControl() {
			continue
		}
		var m batch.Meta
		for metas := b.Metas(); ; {
			ok, err := metas.Next(&m)
			if err != nil {
				return nil, err
			}
			if !ok {
				break
			}
			if was, ok := replayed[string(m.Key)]; m.Key == nil || (ok && was.Offset > metas.Offset()) {
				continue
			}
			x := newestRecord{exists: !m.Null}
			x.Offset, x.Sequence, x.Carried = metas.Offset(), b.Sequence(), b.IsCarried()
			if m.TTL > 0 {
				x.Until = metas.AppendTime() + m.TTL.Microseconds()
			}
			replayed[string(m.Key)] = x
		}
	}
	return replayed, nil
}
