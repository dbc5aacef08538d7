// SPDX-License-Identifier: Apache-2.0

package traffic

import (
	"math"
	"testing"
	"time"

	"margay.dev/wire/control"
)

func at(second int) time.Time { return time.Unix(1_800_000_000+int64(second), 0) }

// steady is the status of a broker that stores 100 records per second, all within one bucket of
// the latency histogram. Its clock is a minute ahead.
func steady(started, now, bucket int) *control.Status {
	n := 100 * (now - started)
	s := &control.Status{
		StartedAt: at(started), Time: at(now + 60),
		Totals:     control.StatusTotals{RecordsIn: float64(n), Acks: float64(n), CPUSeconds: float64(n) / 400},
		AckLatency: control.Histogram{Bounds: []float64{1, 2, 4}, Counts: make([]uint64, 3)},
	}
	for i := bucket; i < 3; i++ {
		s.AckLatency.Counts[i] = uint64(n)
	}
	return s
}

func near(a, b float64) bool { return math.Abs(a-b) < 1e-6 }

func TestRatesSurviveJitterAndRestarts(t *testing.T) {
	var h History
	for now := range 31 {
		jitter := time.Duration(now%3) * 300 * time.Millisecond
		h.Add("b1", steady(-1000, now, 0), at(now).Add(jitter))
		h.Add("b1", steady(-1000, now-1, 0), at(now).Add(jitter))
		if now <= 10 {
			h.Add("b2", steady(-1000, now, 2), at(now))
		} else if now >= 20 {
			h.Add("b2", steady(19, now, 2), at(now))
		}
	}
	points := h.Window("", at(30), time.Minute).Points
	if len(points) != 15 {
		t.Fatalf("%d points, want 15", len(points))
	}
	for i, p := range points {
		rate, p50, p99 := 200.0, 1.0, 3.96
		if i >= 5 && i < 10 { // b2 is down
			rate, p50, p99 = 100, 0.5, 0.99
		}
		if !near(p.RecordsIn, rate) || !near(p.AckP50, p50) || !near(p.AckP99, p99) {
			t.Errorf("point %d is %+v, want rate %v, p50 %v, p99 %v", i, p, rate, p50, p99)
		}
	}
}

func TestEachBrokerHasItsOwnRates(t *testing.T) {
	var h History
	for now := range 31 {
		h.Add("b1", steady(0, now, 0), at(now))
		h.Add("b2", steady(0, now, 2), at(now))
	}
	for node, want := range map[string][2]float64{"b1": {100, 0.25}, "": {200, 0.5}} {
		if p := h.Window(node, at(30), time.Minute).Points[7]; !near(p.RecordsIn, want[0]) || !near(p.CPU, want[1]) {
			t.Errorf("%q has %+v, want the records and cores %v", node, p, want)
		}
	}
	if p := h.Recent("b2", at(30)); !near(p.RecordsIn, 100) || !near(p.CPU, 0.25) || !near(p.AckP50, 3) {
		t.Errorf("b2 has %+v", p)
	}
	if p := h.Recent("b2", at(50)); p != nil {
		t.Errorf("a silent broker has %+v", p)
	}
}

func TestUnobservedTimeIsAGap(t *testing.T) {
	var h History
	for _, now := range []int{1, 2, 50, 51} {
		h.Add("n", steady(0, now, 3), at(now))
	}
	p := h.Window("", at(60), time.Minute).Points
	if len(p) != 2 || !near(p[0].RecordsIn, 100) || !near(p[1].RecordsIn, 100) || p[0].AckP99 != 4 {
		t.Errorf("got %+v, want two points at 100 per second with the highest latency", p)
	}
}

func TestHistoryIsBounded(t *testing.T) {
	var h History
	h.Add("removed", steady(0, 0, 0), at(0))
	h.Add("removed", steady(0, 1, 0), at(1))
	for now := range 3 * 3600 {
		h.Add("n", steady(0, now, 0), at(now))
	}
	if p := h.Window("", at(3*3600), time.Hour).Points; len(p) != maxPoints || !near(p[7].RecordsIn, 100) {
		t.Errorf("an hour has %d points: %+v", len(p), p)
	}
	if len(h.buckets) > 1831 || len(h.latest) != 1 || len(h.brokers) != 1 || len(h.brokers["n"]) > 1831 {
		t.Errorf("kept %d buckets and %d brokers", len(h.buckets), len(h.latest))
	}
}
