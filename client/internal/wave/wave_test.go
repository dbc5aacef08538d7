// SPDX-License-Identifier: Apache-2.0

package wave

import (
	"slices"
	"testing"
	"time"
)

const ms = time.Millisecond

func TestLightLoadIsNeverHeld(t *testing.T) {
	for name, l := range map[string]load{
		"one caller":       {shards: 30, callers: 1, latency: always(4 * ms)},
		"20 callers":       {shards: 30, callers: 20, latency: always(4 * ms)},
		"5,000 per second": {shards: 30, every: ms / 5, latency: always(4 * ms)},
	} {
		if longest := slices.Max(start(l).held); longest > 0 {
			t.Errorf("%s: a record was held for %v", name, longest)
		}
	}
}

func TestWaitingCallersShareOneWave(t *testing.T) {
	for name, latency := range map[string]time.Duration{"fast broker": 10 * ms, "slow broker": 300 * ms} {
		const shards, callers = 30, 600
		r := start(load{shards: shards, callers: callers, think: ms, latency: func(shard int) time.Duration {
			return latency + time.Duration(shard)*ms/20
		}})
		r.run(20 * latency)
		if got := r.recordsPerBatch(); got < 0.8*callers/shards {
			t.Errorf("%s: %.1f records in a batch, where %d are possible", name, got, callers/shards)
		}
		if got := quantile(0.5, r.latencies...); got > latency+3*ms {
			t.Errorf("%s: a median latency of %v", name, got)
		}
	}
}

func TestStalledShardHoldsOneWaveBriefly(t *testing.T) {
	const usual = 4 * ms
	for name, tc := range map[string]struct {
		stalled int           // number of the four shards that stall
		longest time.Duration // latency of the others
	}{
		"one shard":   {1, 6 * usual},
		"most shards": {3, 50*ms + 7*usual},
	} {
		stalled := 0
		r := start(load{shards: 4, callers: 100, latency: func(shard int) time.Duration {
			if shard < stalled {
				return time.Hour
			}
			return usual
		}})
		stalled, r.every = tc.stalled, ms/20 // the callers will all end up waiting for a stalled shard
		r.after(0, r.tick)
		r.run(time.Second)
		if got := quantile(1, r.latencies...); got > tc.longest {
			t.Errorf("%s: a record of a healthy shard took %v", name, got)
		}
		if got := quantile(0.9, r.latencies...); got > 2*usual {
			t.Errorf("%s: a tenth of the healthy shards' records took %v or more", name, got)
		}
	}
}

func TestShardCountsAgainOnceItResponds(t *testing.T) {
	latency := 4 * ms
	r := start(load{shards: 4, callers: 400, latency: func(int) time.Duration { return latency }})
	latency = time.Second
	r.run(10 * ms)
	latency = 4 * ms
	r.run(2 * time.Second)
	if r.run(100 * ms); r.recordsPerBatch() < 80 {
		t.Errorf("%.1f records in a batch after the stall, where 100 are possible", r.recordsPerBatch())
	}
}

func TestThinLinkStaysBusy(t *testing.T) {
	const lasts = 20 * time.Second
	r := start(load{shards: 8, callers: 500, roundTrip: 10 * ms, perRecord: ms, latency: always(ms)})
	r.run(lasts)
	if busy := time.Duration(len(slices.Concat(r.latencies...))) * r.perRecord; busy < lasts*9/10 {
		t.Errorf("the link was busy for %v of %v", busy, lasts)
	}
}

func TestLongPathSpacesItsWaves(t *testing.T) {
	const trip = 80 * ms
	r := start(load{shards: 4, callers: 500, every: ms, roundTrip: trip, latency: always(ms)})
	if got := slices.Max(r.held); got > trip/16 {
		t.Errorf("a record was held for %v", got)
	}
	if r.run(10 * trip); r.batches > 11*16*r.shards {
		t.Errorf("%d batches in ten round trips", r.batches)
	}
}

// withLargeWaveInFlight returns a rig that has just sent a wave, whose callers never return.
func withLargeWaveInFlight(latency time.Duration) *rig {
	r := start(load{shards: 4, latency: always(latency)})
	for range 2 { // the shards count from their first response
		r.run(time.Second)
		for range 200 {
			r.add(record{added: r.now})
		}
		r.check()
	}
	return r
}

func TestEndOfABurstFollowsItsWaveSoon(t *testing.T) {
	const latency = 8 * ms
	r := withLargeWaveInFlight(latency)
	r.add(record{added: r.now})
	if r.run(time.Second); !slices.Equal(r.held, []time.Duration{latency + latency/8}) {
		t.Errorf("the last record was held for %v", r.held)
	}
}

func TestOnlyTheFirstOfTwoFlushesPassesAWave(t *testing.T) {
	const latency = 8 * ms
	for flushes, want := range []time.Duration{0, latency} {
		r := withLargeWaveInFlight(latency)
		r.after(0, func() {
			for range flushes + 1 {
				r.held = nil
				for range 100 {
					r.add(record{added: r.now})
				}
				r.gate.Hurry()
				r.check()
			}
		})
		if r.run(time.Second); slices.Max(r.held) != want {
			t.Errorf("flush %d waited for %v, want %v", flushes+1, slices.Max(r.held), want)
		}
	}
}

func TestCallersThatNeverReturnAreAwaitedForHalfARoundTrip(t *testing.T) {
	const latency = 10 * ms
	for name, tc := range map[string]struct {
		hurry bool
		want  time.Duration
	}{"by default": {false, latency / 2}, "in a flush": {true, 0}} {
		r := withLargeWaveInFlight(latency)
		r.run(latency + 1)
		if tc.hurry {
			r.gate.Hurry()
		}
		r.after(0, func() { r.add(record{added: r.now}) })
		if r.run(time.Second); len(r.held) != 1 || (r.held[0]-tc.want).Abs() > ms/10 {
			t.Errorf("%s: the next record was held for %v, want %v", name, r.held, tc.want)
		}
	}
}

func TestRecordsAtTheirOwnPaceWaitLittle(t *testing.T) {
	const latency = 4 * ms
	r := start(load{shards: 10, every: ms / 25, latency: always(latency)})
	if got := quantile(0.5, r.held); got > latency/6 {
		t.Errorf("the median record was held for %v", got)
	}
	if r.recordsPerBatch() < 2 {
		t.Errorf("%.1f records in a batch", r.recordsPerBatch())
	}
}

func TestWavesGrowAgainOnceCallersWait(t *testing.T) {
	r := start(load{shards: 10, every: ms / 25, latency: always(4 * ms)})
	r.every = time.Hour
	for range 500 {
		r.call()
	}
	r.run(time.Second)
	if r.run(100 * ms); r.recordsPerBatch() < 40 {
		t.Errorf("%.1f records in a batch, where 50 are possible", r.recordsPerBatch())
	}
}

func TestLateResponseToAnIdlePublisherHoldsNoRecord(t *testing.T) {
	var (
		g       Gate
		shards  [4]Shard
		batches [4]Batch
		now     = time.Unix(1, 0)
	)
	g.Begin(now, 0)
	for i := range shards {
		g.Ended(&shards[i], Batch{}) // it counts from its first response
		batches[i] = g.Add(&shards[i], 25)
	}
	g.End()
	for i, latency := range []time.Duration{ms, ms, ms, 20 * time.Second} {
		g.Stored(&shards[i], batches[i], now.Add(latency))
		g.Check(now.Add(latency), 0)
	}
	if v := g.Check(now.Add(20*time.Second), 1); !v.Leave {
		t.Errorf("the next record waits for %v", v.At.Sub(now)-20*time.Second)
	}
}
