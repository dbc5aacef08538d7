// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"container/list"
	"context"
	"errors"
	"log/slog"
	"maps"
	"runtime"
	runtimemetrics "runtime/metrics"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// Percentages of the limit that live memory may take. Above shedPercent, slow readers are
	// disconnected until targetPercent is expected. Above refusePercent, new readers are refused.
	targetPercent, shedPercent, refusePercent = 45, 55, 70
	// evictPercent is the garbage collector's limit. Above it, readers end even if they are not slow.
	evictPercent = 75
	// readerBytes is what a reader takes while it receives a frame of large batches.
	readerBytes = 1 << 20

	memorySample = 20 * time.Millisecond
	// slowWrite is how long a write must have waited for its caller to count as slow.
	slowWrite = 20 * time.Millisecond
	// shedPause lets disconnected readers release their buffers before memory is measured again.
	shedPause = 100 * time.Millisecond
	// busyFor is how long a reader can be evicted after it has begun, or has made a full write.
	busyFor = 15 * time.Second
)

// memoryGuard keeps the process within a memory limit. A reader that lags fills its buffers, which
// take megabytes, while an idle one takes kilobytes. The number of readers therefore cannot bound
// memory. A disconnected reader loses nothing, since it resumes from its last event id.
//
// Readers also take memory before they write anything, for the frames that they are receiving. If many
// begin at once, all are admitted before that shows. The guard then evicts the newest. It spares
// idle ones, which would free little, and could not return while the memory is another component's.
//
// A nil guard admits everything.
type memoryGuard struct {
	limit   int64
	percent atomic.Int64
	shed    prometheus.Counter
	log     *slog.Logger

	mu      sync.Mutex
	writes  map[*pendingWrite]struct{}
	readers list.List // of *evictableReader, oldest first
}

type evictableReader struct {
	cancel context.CancelCauseFunc
	busyAt atomic.Pointer[time.Time]
}

// busy notes that the reader may hold frames. It does nothing on a nil reader.
func (r *evictableReader) busy() {
	if r != nil {
		r.busyAt.Store(new(time.Now()))
	}
}

type pendingWrite struct {
	began time.Time
	abort func()
}

func (m *memoryGuard) full() bool { return m != nil && m.percent.Load() >= refusePercent }

// writing registers a write to a caller until done is called. Abort must not block.
func (m *memoryGuard) writing(abort func()) (done func()) {
	if m == nil {
		return func() {}
	}
	w := &pendingWrite{time.Now(), abort}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.writes[w] = struct{}{}
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.writes, w)
	}
}

// refusal is the error of a reader for which there is no memory.
func (m *memoryGuard) refusal() error {
	return code.New(code.Overloaded, "the gateway is close to its memory limit of %d MiB", m.limit>>20).Retry(time.Second)
}

var errEvicted = errors.New("the reader was evicted to free memory")

// evictable registers a reader until done is called. Eviction ends the returned context.
func (m *memoryGuard) evictable(ctx context.Context) (_ context.Context, done func()) {
	ctx, _, done = m.register(ctx)
	return ctx, done
}

// register is [memoryGuard.evictable] for a reader that can become busy again.
func (m *memoryGuard) register(ctx context.Context) (_ context.Context, _ *evictableReader, done func()) {
	if m == nil {
		return ctx, nil, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	r := &evictableReader{cancel: cancel}
	r.busy()
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.readers.PushBack(r)
	return ctx, r, func() {
		cancel(nil)
		m.mu.Lock()
		defer m.mu.Unlock()
		m.readers.Remove(e) // does nothing after an eviction
	}
}

// evicted reports whether the guard has ended a context from [memoryGuard.evictable].
func evicted(ctx context.Context) bool { return errors.Is(context.Cause(ctx), errEvicted) }

func (m *memoryGuard) run(ctx context.Context) {
	samples := []runtimemetrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	var collected, warned time.Time
	for shed, pause := 0, memorySample; ; {
		if !wait.Sleep(ctx, pause) {
			return
		}
		// Only a collection updates the live size, and an idle process triggers none.
		if shed > 0 || (m.full() && time.Since(collected) >= time.Second) {
			runtime.GC()
			collected = time.Now()
		}
		runtimemetrics.Read(samples)
		percent := int64(samples[0].Value.Uint64()+samples[1].Value.Uint64()) * 100 / m.limit
		m.percent.Store(percent)
		shed = m.relieve(percent)
		shed += m.evict(percent, shed)
		pause = memorySample
		if shed > 0 {
			pause = shedPause
			if m.shed.Add(float64(shed)); time.Since(warned) >= time.Minute {
				warned = time.Now()
				m.log.Warn("the gateway is close to its memory limit; disconnecting readers", "limit", m.limit, "readers", shed)
			}
		}
	}
}

// relieve aborts the slow writes that have waited longest, in proportion to the excess of memory.
// It returns their number.
func (m *memoryGuard) relieve(percent int64) int {
	if percent < shedPercent {
		return 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	slow := slices.SortedFunc(maps.Keys(m.writes), func(a, b *pendingWrite) int { return a.began.Compare(b.began) })
	slow = slices.DeleteFunc(slow, func(w *pendingWrite) bool { return time.Since(w.began) < slowWrite })
	n := (int64(len(slow))*(percent-targetPercent) + percent - 1) / percent
	for _, w := range slow[:n] {
		w.abort() // under the lock, so that the response cannot have ended
		delete(m.writes, w)
	}
	return int(n)
}

// evict ends enough of the newest busy readers to reach targetPercent, and returns their number. ending is
// the number of slow readers that have just been aborted, which also free memory.
func (m *memoryGuard) evict(percent int64, ending int) int {
	if percent < evictPercent {
		return 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	excess := int(m.limit * (percent - targetPercent) / 100 / readerBytes)
	n := 0
	for e := m.readers.Back(); e != nil && n < excess-ending; {
		r, older := e.Value.(*evictableReader), e.Prev()
		if time.Since(*r.busyAt.Load()) < busyFor {
			m.readers.Remove(e)
			r.cancel(errEvicted)
			n++
		}
		e = older
	}
	return n
}
