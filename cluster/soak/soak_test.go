// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"encoding/json"
	"testing"
	"time"

	"margay.dev/cluster/history"
	"margay.dev/cluster/process"
)

func TestMain(m *testing.M) { process.Main(m) }

// A short run with restarts passes, and reports acknowledged and read records.
func TestSmoke(t *testing.T) {
	t.Parallel()
	cfg := &config{
		Minutes: 0.17, MBPerMinute: 120, LifeMinutes: 30, Margay: process.Binary(t), Dir: t.TempDir() + "/soak",
		every: 500 * time.Millisecond, row: 3 * time.Second,
	}
	var out bytes.Buffer
	p, err := run(t.Context(), cfg, &out)
	if err != nil {
		t.Fatal(err)
	}
	p.print()
	t.Logf("%s", &out)
	if !p.OK {
		t.Error("the soak run reported a failure")
	}
	var acked, read uint64
	restarts := 0
	for _, r := range p.Rows {
		acked, read, restarts = acked+r.Acked, read+r.Read, restarts+r.Restarts
	}
	if acked == 0 || read == 0 || restarts != 3 || len(p.Rows) < 3 {
		t.Errorf("%d acknowledged, %d read, %d restarts, %d rows; want some traffic, 3 restarts and at least 3 rows", acked, read, restarts, len(p.Rows))
	}
	if _, err := json.Marshal(p); err != nil {
		t.Error(err)
	}
}

// A value is verified byte for byte, without a copy of what was published.
func TestRecords(t *testing.T) {
	b := block()
	tag := history.Tag{Producer: 3, N: 77}
	v := makeValue(b, tag, 5000)
	got, sum, err := check(b, v)
	if got != tag || err != nil {
		t.Fatalf("%v, %v", got, err)
	}
	for _, at := range []int{0, 4, headerBytes, 2500, len(v) - 1} {
		v[at] ^= 1
		if again, s, err := check(b, v); err == nil && again == tag && s == sum {
			t.Errorf("corruption of byte %d was not detected", at)
		}
		v[at] ^= 1
	}
	if _, _, err := check(b, v[:headerBytes-1]); err == nil {
		t.Error("a value with a truncated header was accepted")
	}
}

// Growth within one process lifetime fails the run. Earlier lifetimes, and the first minutes of
// each, do not count.
func TestGrowthFailsTheRun(t *testing.T) {
	mib := func(n float64) float64 { return n * (1 << 20) }
	for name, c := range map[string]struct {
		rss map[int][]float64 // by process lifetime
		ok  bool
	}{
		"steady":                    {map[int][]float64{1: {100, 400, 200, 201, 210}}, true},
		"grows":                     {map[int][]float64{1: {100, 150, 200, 220, 260}}, false},
		"grows in its 2nd":          {map[int][]float64{1: {100, 150, 200, 200}, 2: {100, 150, 200, 260}}, false},
		"a later process is larger": {map[int][]float64{1: {100, 150, 200, 200}, 2: {100, 150, 400, 400}}, true},
		"little":                    {map[int][]float64{1: {10, 10, 10, 15}}, true},
	} {
		p := &report{Config: &config{}, printf: func(string, ...any) {}, lives: len(c.rss)}
		for life := 1; life <= len(c.rss); life++ {
			for _, v := range c.rss[life] {
				p.Rows = append(p.Rows, row{Life: life, Whole: true, Paced: true, RSS: mib(v), Goroutines: 100, Descriptors: 50})
			}
		}
		p.judge()
		if p.OK != c.ok || len(p.Growth) != 3*len(c.rss) {
			t.Errorf("%s: OK = %v, want %v: %+v", name, p.OK, c.ok, p.Growth)
		}
	}
}
