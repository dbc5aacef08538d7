// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"errors"
	"fmt"
	"testing"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// log is a minimal host. It keeps the appended batches, and can replay them into a new core.
type log struct {
	t         *testing.T
	core      *shard.Core
	cfg       shard.Config
	now       int64
	batches   []batch.Batch
	eff       shard.Effects
	responses []shard.Answer
	seen      []uint64 // base offsets of committed record batches
	drops     []uint64
	moves     []shard.Move
	build     *shard.BuildKeys   // requested and not completed
	head      *shard.ReclaimHead // requested and not completed
	scan      *shard.ExpiryScan  // requested and not completed
	stale     bool               // for Tick.StaleLimits
}

func newLog(t *testing.T, cfg shard.Config) *log {
	t.Helper()
	if cfg.Generation == 0 {
		cfg.Generation = 1
	}
	cfg.Node = "n1"
	return &log{t: t, cfg: cfg, core: shard.New(cfg), now: 1_700_000_000_000_000}
}

func records(t *testing.T, producer, seq uint64, n int) batch.Batch {
	t.Helper()
	bl := batch.NewBuilder(batch.Limits{})
	for i := range n {
		if err := bl.Add(batch.Record{Key: []byte("k"), Value: fmt.Appendf(nil, "p%d-s%d-%d", producer, seq, i), Timestamp: 1}); err != nil {
			t.Fatal(err)
		}
	}
	b, err := bl.Build(producer, seq, batch.None)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func (l *log) step(ev shard.Event) int64 {
	l.now++
	return l.core.Step(l.now, ev, &l.eff)
}

func (l *log) publish(producer, seq, previous uint64, n int) {
	l.t.Helper()
	l.step(&shard.Publish{Batch: records(l.t, producer, seq, n), Previous: previous, To: fmt.Sprintf("%d/%d", producer, seq)})
}

// write performs the effects except for the flush, which a test calls separately.
func (l *log) write() {
	if len(l.eff.Append) > 0 {
		l.batches = append(l.batches, l.eff.Append...)
		l.eff.Append = l.eff.Append[:0]
		l.step(shard.Written{Length: uint64(len(l.batches))})
	}
	l.collect()
}

func (l *log) flush() {
	l.write()
	l.step(shard.Flushed{Length: uint64(len(l.batches))})
	l.collect()
}

func (l *log) collect() {
	l.responses = append(l.responses, l.eff.Answers...)
	for _, c := range l.eff.Committed {
		if !c.Batch.IsControl() {
			l.seen = append(l.seen, c.Batch.BaseOffset())
		}
	}
	l.moves = append(l.moves, l.eff.Moves...)
	if l.eff.Drop > 0 {
		l.drops = append(l.drops, l.eff.Drop)
	}
	if l.eff.Keys != nil {
		l.build = l.eff.Keys
	}
	if l.eff.Reclaim != nil {
		l.head = l.eff.Reclaim
	}
	if l.eff.Expiry != nil {
		l.scan = l.eff.Expiry
	}
	l.eff.Reset()
}

// reopen replays the newest segment into a core of the next generation.
func (l *log) reopen() {
	l.t.Helper()
	l.cfg.Generation++
	l.core = shard.New(l.cfg)
	from := 0
	for i, b := range l.batches {
		if b.IsCheckpointStart() {
			from = i
		}
	}
	for _, b := range l.batches[from:] {
		if err := l.core.Replay(b); err != nil {
			l.t.Fatal(err)
		}
	}
	if n := len(l.batches); n > 0 {
		l.core.Recovered(uint64(n), l.batches[n-1].NextOffset(), false)
	}
}

func (l *log) lastResponse() shard.Answer {
	l.t.Helper()
	if len(l.responses) == 0 {
		l.t.Fatal("no response was sent")
	}
	return l.responses[len(l.responses)-1]
}

func wantCode(t *testing.T, err error, c code.Code) {
	t.Helper()
	if !errors.Is(err, c) {
		t.Fatalf("got %v, want code %v", err, c)
	}
}
