// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"
)

func TestGuardEvictsOnlyTheNewestReadersThatExceedTheLimit(t *testing.T) {
	for _, c := range []struct {
		percent      int64
		ending, kept int
	}{
		{evictPercent - 1, 0, 50},
		{evictPercent, 0, 20},
		{evictPercent, 10, 30},
		{evictPercent, 40, 50},
		{200, 0, 0},
	} {
		m := &memoryGuard{limit: 100 * readerBytes}
		var readers []context.Context
		for range 50 {
			ctx, done := m.evictable(t.Context())
			t.Cleanup(done)
			readers = append(readers, ctx)
		}
		_, done := m.evictable(t.Context())
		done() // a reader that has ended frees nothing
		if n := m.evict(c.percent, c.ending); n != len(readers)-c.kept {
			t.Errorf("%+v: evicted %d readers", c, n)
		}
		for i, ctx := range readers {
			if evicted(ctx) != (i >= c.kept) {
				t.Errorf("%+v: reader %d: evicted = %t", c, i, evicted(ctx))
			}
		}
	}
}

func TestEvictedTailResumes(t *testing.T) { simulate(t, testEvictedTailResumes) }

func testEvictedTailResumes(t *testing.T) {
	f := start(t, Config{Memory: 1 << 40})
	tail := f.tail("/streams/s/records")
	f.want(200, post+"?key=k", "a")
	tail.wantValue("a")
	if n := f.gateway.memory.evict(100, 0); n != 1 {
		t.Fatalf("evicted %d readers, want 1", n)
	}
	if rest, _ := io.ReadAll(tail.lines); len(rest) > 1 { // the blank line of the last event remains
		t.Errorf("the evicted tail got %q", rest)
	}
	eventually(t, "the tail to close", func() bool { return len(f.gateway.readers) == 0 })
	f.want(200, post+"?key=k", "b")
	f.tail("/streams/s/records", "Last-Event-ID", tail.id).wantValue("b")
}

// age makes the guard's readers look as if they were last busy d ago.
func (m *memoryGuard) age(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for e := m.readers.Front(); e != nil; e = e.Next() {
		e.Value.(*evictableReader).busyAt.Store(new(time.Now().Add(-d)))
	}
}

func TestIdleTailIsNotEvictedUntilItReadsInBulk(t *testing.T) {
	simulate(t, testIdleTailIsNotEvictedUntilItReadsInBulk)
}

func testIdleTailIsNotEvictedUntilItReadsInBulk(t *testing.T) {
	f := start(t, Config{Memory: 1 << 40})
	tail := f.tail("/streams/s/records")
	f.gateway.memory.age(busyFor)
	f.want(200, post, "a")
	tail.wantValue("a")
	if n := f.gateway.memory.evict(100, 0); n != 0 {
		t.Fatalf("evicted %d idle readers", n)
	}
	large := strings.Repeat("b", writeChunk)
	f.want(200, post, large)
	tail.wantValue(large)
	if n := f.gateway.memory.evict(100, 0); n != 1 {
		t.Fatalf("evicted %d busy readers, want 1", n)
	}
}

func TestEvictedExclusiveTailDoesNotLinger(t *testing.T) {
	simulate(t, testEvictedExclusiveTailDoesNotLinger)
}

func testEvictedExclusiveTailDoesNotLinger(t *testing.T) {
	f := start(t, Config{Memory: 1 << 40, holderLinger: time.Hour})
	f.want(200, post, "a")
	tail, _ := f.hold()
	tail.wantValue("a")
	if n := f.gateway.memory.evict(100, 0); n != 1 {
		t.Fatalf("evicted %d readers, want 1", n)
	}
	eventually(t, "the tail to close", func() bool { return len(f.gateway.readers) == 0 })
}
