// SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"runtime"
	"runtime/debug"
	"strings"
	"testing"

	"margay.dev/cluster/tests/sim"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // a run allocates much and keeps little
	m.Run()
}

// Nothing but the seed may affect a run: no map order, goroutine, real clock or tracing.
func TestSeedsReplay(t *testing.T) {
	for seed := range seeds(14, 200) {
		o := sim.Options{Cluster: seed%4 > 0, Queue: seed%8 >= 6 || seed%8 == 0, Import: seed%16 == 13, Sharded: seed%16 == 4}
		o.Processor, o.Growth = seed%16 == 12, seed%16 == 11
		a := sim.Run(seed, o)
		o.Trace = func(string) {}
		if b := sim.Run(seed, o); a.Hash != b.Hash || a.Steps != b.Steps {
			t.Errorf("seed %d, cluster %t: hash %x in %d steps, then %x in %d", seed, o.Cluster, a.Hash, a.Steps, b.Hash, b.Steps)
		}
	}
}

func seeds(short, long uint64) uint64 {
	if testing.Short() {
		return short
	}
	return long
}

func campaign(t *testing.T, c sim.Campaign) sim.Summary {
	t.Helper()
	c.Workers = runtime.GOMAXPROCS(0)
	s := c.Run(t.Context())
	for _, r := range s.Failures {
		t.Errorf("./task sim -- --cluster=%t --seed %d:\n%s\nlast events:\n%s",
			c.Cluster, r.Seed, strings.Join(r.Violations, "\n"), strings.Join(r.Last, "\n"))
	}
	if s.Acked == 0 || s.Reads == 0 || s.HandOuts == 0 || s.Settles == 0 || s.Starts <= int(s.Seeds)*2 {
		t.Error("the campaign did not publish, read, consume and restart")
	}
	if s.Replication["audited lags"] == 0 || s.Replication["requested compactions"] == 0 {
		t.Error("the campaign did not erase by the lag and on request")
	}
	if s.Journaled == 0 {
		t.Error("the campaign did not use the journal")
	}
	s.Failures = nil
	t.Logf("%+v", s)
	return s
}

func TestSeeds(t *testing.T) { campaign(t, sim.Campaign{Seeds: seeds(60, 10_000)}) }

func TestClusterSeeds(t *testing.T) {
	s := campaign(t, sim.Campaign{Cluster: true, Seeds: seeds(100, 10_000)})
	for _, kind := range []string{
		"elections by replicas", "elections without the control plane", "restored catalogs",
		"truncations", "rebuilds", "lost copies", "set changes", "moves", "handovers",
	} {
		if s.Replication[kind] == 0 {
			t.Errorf("the campaign had no %s", kind)
		}
	}
}
