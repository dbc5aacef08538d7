// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
)

func TestScheduleCoversEveryFaultAndRepeats(t *testing.T) {
	draw := func(seed uint64, store string, rounds int) (first []string, all string) {
		for r := range schedule(&Config{Seed: seed, Faults: Faults(), Store: store, Standby: store == local.Postgres, KafkaDev: true, Tiered: true, SecondSite: true, Workload: Mixed}) {
			all += fmt.Sprintln(r.kinds[0].name, r.kinds[len(r.kinds)-1].name, r.gap, r.hold, r.seed)
			if first = append(first, r.kinds[0].name); len(first) == rounds {
				break
			}
		}
		return first, all
	}
	first, once := draw(1, local.Postgres, len(Faults())-len(joinedKinds()))
	joined, _ := draw(1, local.Joined, len(Faults()))
	_, again := draw(1, local.Postgres, len(first))
	_, other := draw(2, local.Postgres, len(first))
	if missing := without(Faults(), append(joined, first...)...); len(missing) > 0 || once != again || once == other {
		t.Errorf("missing %v; seeds 1, 1 and 2 gave\n%s\n%s\n%s", missing, once, again, other)
	}
	if _, all := draw(1, local.Embedded, 500); strings.Contains(all, local.Postgres) || strings.Contains(all, "catalog-") {
		t.Error("a cluster gets the faults of another store")
	}
}

func TestOutagesOverlapEveryFaultThatNeedsNoControlPlane(t *testing.T) {
	overlapped := func(faults ...string) (names []string) {
		rounds := 0
		for r := range schedule(&Config{Seed: 1, Faults: faults, Store: local.Postgres}) {
			for _, k := range r.kinds {
				if len(r.outage) > 0 && !slices.Contains(names, k.name) {
					names = append(names, k.name)
				}
			}
			// Two faults on brokers, or one on all of them, may take a majority. Others cut the clients off.
			if majority := len(r.kinds) == 1 && !slices.Contains([]string{"kill-all", "silence", "late-data"}, r.kinds[0].name); len(r.outage) > 0 && r.mustServe() != majority {
				t.Errorf("%s and %d more: mustServe is %v", r.kinds[0].name, len(r.kinds)-1, r.mustServe())
			}
			if rounds++; rounds == 2000 {
				break
			}
		}
		return slices.Sorted(slices.Values(names))
	}
	want := "clock disk-full disk-slow disk-stall freeze kill kill-all late-data late-packets link mtu packet-loss partition silence slow-link stop wan"
	if got := strings.Join(overlapped(), " "); got != want {
		t.Errorf("outages overlap %s, want %s", got, want)
	}
	if got := overlapped(without(Faults(), controlPlane, local.Postgres)...); len(got) > 0 {
		t.Errorf("outages that were not selected overlap %v", got)
	}
}

func TestOnlyACompleteRunWithFaultsPasses(t *testing.T) {
	for _, c := range []struct {
		faults      int
		found       error
		interrupted bool
		want        string
	}{{1, nil, false, Passed}, {0, nil, false, Inconclusive}, {1, nil, true, Inconclusive}, {1, errors.New("x"), true, Failed}} {
		r := Report{Faults: make([]Fault, c.faults)}
		if r.conclude([]error{c.found}, c.interrupted); r.Verdict != c.want {
			t.Errorf("%+v: got %s", c, r.Verdict)
		}
	}
}

func TestReportPlotsOperationsAndEscapesText(t *testing.T) {
	r := Report{Seconds: 4, began: time.Now(), Faults: []Fault{{Kind: "kill", Start: 1, End: 3}}, Violations: []string{"<script>"}}
	at := func(ms int) time.Time { return r.began.Add(time.Duration(ms) * time.Millisecond) }
	r.addSeries("stream", []workload.Operation{
		{Began: at(0), Ended: at(10)},
		{Began: at(1500), Ended: at(2500), Failed: true},
		{Began: at(-5000), Ended: at(-4990)},
		{Began: at(9000), Ended: at(9010)},
	})
	if s := r.Workloads[0]; s.Succeeded != 3 || s.Failed != 1 || s.Max != 1000 || !slices.Equal(s.throughput, []float64{1, 0, 0, 0}) {
		t.Errorf("series %+v", s)
	}
	var page strings.Builder
	if err := r.WriteHTML(&page, "app <in"); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"&lt;script&gt;", "app &lt;in", `<rect x="260" width="520"`, `d="M130 144.0h0M650 72.0h0"`} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("the page lacks %s", want)
		}
	}
}

func TestKafkaFaultsNeedKafkaClients(t *testing.T) {
	for _, cfg := range []Config{{Workload: Mixed}, {KafkaDev: true, Program: []string{"true"}}} {
		cfg.Binary, cfg.Duration, cfg.Faults = "margay", time.Minute, []string{"kafka-recreate"}
		if err := cfg.Resolve(); err == nil || !strings.Contains(err.Error(), "kafka-recreate") {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
	for r := range schedule(&Config{KafkaDev: true, Workload: Mixed, Faults: []string{"kafka-outage"}}) {
		if len(r.outage) != 1 || !r.mustServe() {
			t.Errorf("the round has %d outages, and mustServe is %v", len(r.outage), r.mustServe())
		}
		break
	}
}
