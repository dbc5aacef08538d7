// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"math/rand/v2"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file has compaction run on request and by the longest lag, and checks the lag's bound and its cost (C11).
// The histories of caches and queues check that neither loses anything.

// erasureSlack is the time for the checks and compactions of one erasure, which a lag of seconds does not cover.
const erasureSlack = 1500 * time.Millisecond

// erases reports whether a seed has erasures.
func erases(seed uint64) bool { return seed%5 == 4 }

func (p *plan) drawErasure(rng *rand.Rand) {
	for i := range p.logs {
		l := &p.logs[i]
		if l.Keep == control.KeepAll {
			continue
		}
		l.compacted = l.Keep == control.KeepUnsettled || rng.IntN(3) == 0
		if l.Keep != control.KeepNewest {
			continue
		}
		l.SetMaxCompactionLag(time.Duration(1000+rng.IntN(1000)) * time.Millisecond)
		if !l.compacted && !l.changes { // then the lag causes every relocation
			l.SegmentBytes, l.lagOnly = control.ReclaimedSegmentBytes, true
		}
	}
}

// compactor requests compactions at random times.
type compactor struct{ caller }

func (c *compactor) String() string { return "compactor of " + c.plan.Name }

func (c *compactor) start() { c.request() }

func (c *compactor) request() {
	if c.w.calm {
		return
	}
	c.w.after(c.w.between(20*time.Millisecond, 300*time.Millisecond), "compactor", c.request)
	if !c.ready(c) {
		return
	}
	// Repeats advance a request, as a client's polls do.
	conn, id := c.conn, 1+uint64(c.w.now/(700*time.Millisecond))
	conn.toBroker(64, func() {
		conn.post(func(_ *host.Shard, to any) shard.Event { return &shard.Compact{ID: id, To: to} }, func(a shard.Answer) {
			if a.Compaction != nil && a.Compaction.Ended {
				c.w.replication["requested compactions"]++
			}
		})
	})
}

// rewrites follows the relocations of each record under one leader.
type rewrites struct {
	leader  *host.Shard
	since   int64  // the leader's time when it was first seen (us)
	start   uint64 // the log's start when the records were last compared
	records map[uint64]rewritten
}

type rewritten struct {
	sequence uint64
	times    int
}

// checkRewrites checks that the longest lag relocates a record about once in each period.
func (l *ledger) checkRewrites(s *host.Shard) {
	r, v := &l.rewrites, s.View()
	if !l.plan.lagOnly || v.Keys == nil {
		return
	}
	if r.leader != s {
		*r = rewrites{leader: s, since: s.Now(), records: map[uint64]rewritten{}}
	}
	if r.start == v.Start.Sequence {
		return
	}
	r.start = v.Start.Sequence
	// A new leader may finish its predecessor's erasure, and then needs one of its own.
	period := l.plan.MaxCompactionLag().Microseconds() * 3 / 4
	allowed := 2 + int((s.Now()-r.since)/period)
	v.Keys.Ascend("", "", false, func(key string, e keyindex.Entry) bool {
		record, known := r.records[e.Offset]
		if known && record.sequence != e.Sequence {
			record.times++
		}
		record.sequence = e.Sequence
		r.records[e.Offset] = record
		if record.times > allowed {
			l.w.violate("C11 %s: key %q was relocated %d times, and the lag allows %d", l.plan.Name, key, record.times, allowed)
		}
		return true
	})
}

// auditErasure checks that no copy keeps a replaced value beyond the longest lag, and that a clean log then stays
// as it is. The faults and the clients must have ended.
func (w *world) auditErasure() bool {
	for _, l := range w.ledgers {
		lag := l.plan.MaxCompactionLag()
		_, leader := w.leading(l.plan)
		if lag == 0 || leader == nil {
			continue
		}
		before := leader.View()
		if before.LastAppend > leader.Now() { // a clock has stepped back, and the shard's time waits for it
			continue
		}
		w.runUntil(w.now + lag + erasureSlack)
		if _, now := w.leading(l.plan); now != leader {
			continue
		}
		w.replication["audited lags"]++
		l.checkErased(before.Ceiling)
		clean := leader.View()
		w.runUntil(w.now + 2*lag)
		// The tombstone of an expiry makes new garbage.
		if v := leader.View(); v.Ceiling == before.Ceiling && v.Start != clean.Start {
			w.violate("C11 %s: an idle log without garbage has moved its start from %v to %v", l.plan.Name, clean.Start, v.Start)
		}
	}
	return len(w.found) == 0
}

// checkErased checks that no copy has a value that a record below an offset has replaced.
func (l *ledger) checkErased(below uint64) {
	for _, n := range l.w.nodes {
		if !n.proc.running() {
			continue
		}
		for _, x := range n.proc.loops {
			if x.ledger != l {
				continue
			}
			n.proc.atomically(func() {
				if key, offset, found := replacedValue(x.storedBatches(), below); found {
					l.w.violate("C11 %s: %s still has the replaced value of key %q at offset %d", l.plan.Name, n.name, key, offset)
				}
			})
		}
	}
}

// storedBatches returns the batches in the files of a copy, up to the first that cannot be read.
func (l *loop) storedBatches() (all []batch.Batch) {
	var state storage.State
	var read func(sequence uint64) ([]byte, error)
	if l.replica == nil {
		state, _ = l.shard.LogState()
		read = func(sequence uint64) ([]byte, error) { return l.shard.Read(nil, sequence, 1) }
	} else if log, _ := l.replica.Inspect(); log != nil {
		state = log.State()
		read = func(sequence uint64) ([]byte, error) { return log.Read(sequence, sequence+1, 1) }
	}
	for sequence := state.StartSequence; sequence < state.Length; sequence++ {
		chunk, err := read(sequence)
		if err != nil || len(chunk) == 0 { // the other audits report damage
			break
		}
		b := batch.Batch(chunk)
		all = append(all, b[:b.Size()])
	}
	return all
}

// replacedValue searches batches for a value whose key has a later record below an offset.
func replacedValue(batches []batch.Batch, below uint64) (key string, offset uint64, found bool) {
	type stored struct {
		key    string
		offset uint64
	}
	var values []stored
	newest := map[string]uint64{}
	for _, b := range batches {
		if b.IsControl() {
			continue
		}
		var m batch.Meta
		for metas := b.Metas(); ; {
			if ok, _ := metas.Next(&m); !ok { // the log has verified the batch
				break
			}
			if metas.Offset() < below {
				newest[string(m.Key)] = max(newest[string(m.Key)], metas.Offset())
			}
			if !m.Null {
				values = append(values, stored{string(m.Key), metas.Offset()})
			}
		}
	}
	for _, v := range values {
		if v.offset < newest[v.key] {
			return v.key, v.offset, true
		}
	}
	return "", 0, false
}
