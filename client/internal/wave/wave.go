// SPDX-License-Identifier: Apache-2.0

// Package wave decides when a publisher sends the partly filled batches of one broker's shards. A batch
// costs about the same for one record as for fifty, so they leave together, as a wave, and grow meanwhile.
// The package does no I/O and reads no clock.
//
//  1. While few records or few batches are in flight, a wave leaves at once. Waiting would merge little.
//  2. After a large wave, the next waits until seven eighths of its batches are answered.
//  3. It then waits for that wave's callers: until nine tenths of its records, and of those that were
//     waiting, are ready, and at most for half of its round trip or 50 ms. It ends after an eighth if none has
//     returned, because the callers may be waiting for the very records that it holds.
//  4. A batch stops counting once it is overdue, or far behind its wave. Its shard's next batches do not
//     count until the shard responds. A stalled shard therefore holds only one wave, and only briefly.
//  5. On a long path, rules 2 and 3 would leave the link idle, so the waves are spaced evenly instead.
//  6. So they are if a moderate load arrives at its own pace, whatever the responses. Rules 2 and 3 would
//     add three quarters of a round trip to those records.
package wave

import (
	"time"

	"margay.dev/client/internal/window"
	"margay.dev/wire/session"
)

const (
	// fewRecords and fewBatches are the bounds of rule 1. A wave is large if it has more than fewRecords,
	// in several batches. The batches of a single shard gain more from their pipeline.
	fewRecords, fewBatches = 32, 8
	// patience is how long a batch counts, in addition to four times the least latency.
	patience = 50 * time.Millisecond
	// A batch is far behind once it has taken behindFactor times as long as half of its wave, and slack.
	behindFactor, slack = 3, time.Millisecond
	// After steadyWaits consecutive waits that no caller has answered, rule 6 spaces steadyWaves waves,
	// steadyPerTrip in each round trip.
	steadyWaits, steadyWaves, steadyPerTrip = 3, 128, window.Narrow
	// steadyRecords is the most records in flight under rule 6. A busy machine can make waiting callers look
	// steady, and a heavier load needs its batches full.
	steadyRecords = 256
)

// Gate holds the waves to one broker. The zero value is ready. It is not safe for concurrent use.
type Gate struct {
	sent    []counted // from the oldest batch that counts
	dropped uint64    // batches that have left sent
	batches int       // batches that count
	records int       // records of the batches that count

	last      wave
	hurried   bool          // see [Gate.Hurry]
	roundTrip time.Duration // least round trip of the transport
	least     window.Least
	latency   time.Duration // latency of the latest acknowledgement
	vainWaits int           // consecutive waits in which records arrived no faster than before
	spaced    int           // waves to which rule 6 still applies
}

// Shard is a gate's state for one shard. The batches of a new one do not count until it responds,
// because it may have to open first.
type Shard struct{ responsive bool }

// Batch identifies a batch of a wave. The zero value stands for a batch outside any wave.
type Batch struct {
	number uint64 // from 1; zero if the batch never counted
	sent   time.Time
}

// counted is a batch that counts, or did.
type counted struct {
	shard   *Shard // nil once the batch no longer counts
	records int
	sent    time.Time
}

type phase uint8

const (
	small     phase = iota // rules 2 and 3 do not apply to the wave
	writing                // batches are being added
	flying                 // rule 2
	gathering              // rule 3
	over                   // the next wave may leave
)

type wave struct {
	phase      phase
	hurried    bool   // it has left early
	after      uint64 // number of the last batch before the wave
	sent       time.Time
	batches    int
	records    int
	unanswered int       // batches
	cutoff     time.Time // when the unanswered batches are far behind; zero until half are answered
	landed     time.Time // when rule 2 was met
	responded  time.Time // when the first response arrived
	early      int       // records that were waiting then, and so are not those of the wave's own callers
}

// Verdict says whether the next wave may leave. If not, the caller must check again after a response, and
// at the limits given here.
type Verdict struct {
	Leave bool
	// Records is the number of waiting records that may end the wait, or zero if none does.
	Records int
	// At is the time at which the wait may end, or zero if there is none.
	At time.Time
}

// Begin starts a wave. roundTrip is the transport's least one. The caller must call [Gate.End].
func (g *Gate) Begin(now time.Time, roundTrip time.Duration) {
	g.last = wave{phase: writing, hurried: g.hurried, after: g.dropped + uint64(len(g.sent)), sent: now}
	g.roundTrip, g.hurried = roundTrip, false
}

// Add adds a batch to the wave that has begun.
func (g *Gate) Add(s *Shard, records int) Batch {
	w := &g.last
	if !s.responsive {
		return Batch{sent: w.sent}
	}
	g.sent = append(g.sent, counted{s, records, w.sent})
	g.batches++
	g.records += records
	w.batches++
	w.unanswered++
	w.records += records
	return Batch{g.dropped + uint64(len(g.sent)), w.sent}
}

// End notes that the wave has been written.
func (g *Gate) End() {
	w := &g.last
	if g.spaced = max(g.spaced-1, 0); g.records > steadyRecords {
		g.spaced = 0
	}
	w.phase = small
	if w.batches > 1 && w.records > fewRecords && !g.far() && g.spaced == 0 {
		w.phase = flying
	}
}

// Hurry lets the next wave leave at once. If the last one was hurried too, the next still waits for its
// responses, so that frequent flushes do not make all batches small.
func (g *Gate) Hurry() { g.hurried = true }

// Stored notes a batch's acknowledgement.
func (g *Gate) Stored(s *Shard, b Batch, now time.Time) {
	if !b.sent.IsZero() {
		g.latency = now.Sub(b.sent)
		g.least.Note(g.latency, now)
	}
	g.Ended(s, b)
}

// Ended notes that a batch was refused, or that its response is no longer expected. Neither shows the
// broker's latency.
func (g *Gate) Ended(s *Shard, b Batch) {
	s.responsive = true
	if b.number > g.dropped {
		g.uncount(b.number)
	}
}

func (g *Gate) uncount(number uint64) {
	c := &g.sent[number-g.dropped-1]
	if c.shard == nil {
		return
	}
	c.shard = nil
	g.batches--
	g.records -= c.records
	if number > g.last.after {
		g.last.unanswered--
	}
}

// Check applies the rules. waiting is the number of records that were added since the last wave began.
// The caller must call it after each response, because it measures the wave's round trip.
func (g *Gate) Check(now time.Time, waiting int) Verdict {
	w := &g.last
	if w.phase == flying {
		w.noteResponses(now, waiting, g.overdueAt(w.sent))
	}
	overdue := g.expire(now)
	if w.phase == gathering {
		if v := w.gather(waiting); waiting < v.Records && now.Before(v.At) && !g.hurried {
			return v
		}
		g.judgeWait(now, waiting)
		w.phase = over
	}
	switch {
	case w.phase == writing:
		return Verdict{}
	case g.hurried && !w.hurried:
		return Verdict{Leave: true}
	case w.phase == flying:
		return Verdict{At: overdue}
	case w.phase == over, g.records < fewRecords:
		return Verdict{Leave: true}
	case g.far():
		return leaveAt(w.sent.Add(g.roundTrip/window.BatchesPerTrip), now)
	case g.spaced > 0:
		return leaveAt(w.sent.Add(g.latency/steadyPerTrip), now)
	case g.batches < fewBatches:
		return Verdict{Leave: true}
	}
	return Verdict{At: overdue}
}

func leaveAt(at, now time.Time) Verdict {
	if now.Before(at) {
		return Verdict{At: at}
	}
	return Verdict{Leave: true}
}

func (g *Gate) far() bool { return g.roundTrip >= session.FarRoundTrip }

// overdueAt returns when a batch that was sent at a time stops counting.
func (g *Gate) overdueAt(sent time.Time) time.Time {
	at := sent.Add(patience + 4*g.least.Latency())
	if w := &g.last; w.phase == flying && !w.cutoff.IsZero() && w.cutoff.Before(at) {
		return w.cutoff
	}
	return at
}

// noteResponses applies rule 2. overdue is when rule 4 applies to the wave.
func (w *wave) noteResponses(now time.Time, waiting int, overdue time.Time) {
	if w.unanswered < w.batches && w.responded.IsZero() {
		w.responded, w.early = now, waiting
	}
	switch {
	case 8*w.unanswered <= w.batches && now.After(overdue):
		// No check ran while no record waited. The delay is a stall, and must not set the wait of rule 3.
		w.phase = over
	case 8*w.unanswered <= w.batches:
		w.phase, w.landed = gathering, now
	case 2*w.unanswered <= w.batches && w.cutoff.IsZero():
		w.cutoff = w.sent.Add(behindFactor*now.Sub(w.sent) + slack)
	}
}

// gather returns the limits of rule 3.
func (w *wave) gather(waiting int) Verdict {
	trip := min(w.landed.Sub(w.sent), 2*patience) // callers need no longer because a broker is slow
	if waiting == w.early && waiting > 0 {
		return Verdict{Records: min(waiting+1, w.target()), At: w.landed.Add(trip / 8)}
	}
	return Verdict{Records: w.target(), At: w.landed.Add(trip / 2)}
}

func (w *wave) target() int { return (w.records + w.early) * 9 / 10 }

// expire applies rule 4, and returns when it next applies. The result is zero if no batch counts.
func (g *Gate) expire(now time.Time) time.Time {
	w := &g.last
	for ; len(g.sent) > 0; g.sent, g.dropped = g.sent[1:], g.dropped+1 {
		oldest := &g.sent[0]
		if oldest.shard == nil {
			continue
		}
		if overdue := g.overdueAt(oldest.sent); now.Before(overdue) {
			return overdue
		}
		oldest.shard.responsive = false
		g.uncount(g.dropped + 1)
		if w.phase == flying && g.dropped >= w.after {
			w.phase = over // the other shards' callers have had their time to return
		}
	}
	return time.Time{}
}

// judgeWait decides, at the end of rule 3's wait, whether rule 6 applies. Callers that wait for their
// responses make records arrive much faster after the wave's first response than before it.
func (g *Gate) judgeWait(now time.Time, waiting int) {
	w := &g.last
	atFormerRate := float64(w.early) * float64(now.Sub(w.responded)) / float64(max(w.responded.Sub(w.sent), 1))
	if g.hurried || waiting >= w.target() || float64(waiting-w.early) > 1.5*atFormerRate {
		g.vainWaits = 0
		return
	}
	if g.vainWaits++; g.vainWaits == steadyWaits {
		g.vainWaits, g.spaced = 0, steadyWaves
	}
}
