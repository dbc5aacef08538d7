// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/internal/tap"
)

// observed returns the profile of some events, each as the text of its point and its number.
func observed(t *testing.T, kafka bool, events ...string) *profile {
	p := newProfile()
	for _, text := range events {
		point, times, err := tap.ParsePoint(text)
		if err != nil {
			t.Fatal(err)
		}
		for range times {
			p.add(0, tap.Event{Point: point, Kafka: kafka})
		}
	}
	return p
}

func TestFirstPassHitsEachOperationOnce(t *testing.T) {
	events := []string{"after deliver q/0 #3", "after deliver q/1", "after deliver q/2", "after publish s #5", "before ack q", "before get c"}
	for _, c := range []struct {
		kafka, hasApps bool
		want           string
	}{
		{false, true, "crash after publish s #2,crash before ack q #1,unknown after publish s #2," +
			"pause after deliver q/0 #2,pause after publish s #2," +
			"delay after deliver q/0 #1,delay after deliver q/1 #1,delay after publish s #2"},
		{true, false, "unknown after publish s #2,delay after deliver q/0 #1,delay after deliver q/1 #1,delay after publish s #2"},
	} {
		var names []string
		for _, f := range observed(t, c.kafka, events...).firstPass(selection{hasApps: c.hasApps}) {
			names = append(names, f.String())
		}
		if got := strings.Join(names, ","); got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}

func TestPassesCoverEveryOccurrenceOnceByNamesThatRepeatThem(t *testing.T) {
	apps := []string{"a", "b"}
	p := observed(t, false, "after put acme/prod/c #6", "after deliver acme/prod/q/3 #2")
	p.workTime = time.Second
	tried := map[fault]bool{}
	for _, f := range p.firstPass(selection{hasApps: true}) {
		tried[f] = true
	}
	var timed int
	for f := range p.laterPasses(rand.New(rand.NewPCG(1, 1)), selection{hasApps: true}, []int{0, 1}, tried) {
		if parsed, err := parseFault(f.String(), apps); parsed != f || tried[f] {
			t.Fatalf("%v: read as %v, %v; tried before: %v", f, parsed, err, tried[f])
		}
		if !f.timed() {
			tried[f] = true
		} else if timed++; timed == 20 {
			break
		}
	}
	if want := 4*6 + 2*2; len(tried) != want {
		t.Errorf("tried %d faults, want %d", len(tried), want)
	}
}

func TestSelectionLimitsAllPasses(t *testing.T) {
	cfg := Config{Apps: []string{"a"}, Faults: []string{"crash"}, Operations: []string{"ack", "publish default/default/s"}}
	selected, err := cfg.selection()
	if err != nil {
		t.Fatal(err)
	}
	p := observed(t, false, "after publish s #2", "after publish other", "before ack q", "after deliver q/0")
	var names []string
	tried := map[fault]bool{}
	for _, f := range p.firstPass(selected) {
		names, tried[f] = append(names, f.String()), true
	}
	for f := range p.laterPasses(rand.New(rand.NewPCG(1, 1)), selected, []int{0}, tried) {
		if names = append(names, f.String()); len(names) > 10 {
			break
		}
	}
	if got, want := strings.Join(names, ","), "crash after publish s #2,crash before ack q #1,crash after publish s #1"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestOutagesHitOnlyDedupIDsAndCompactionsNoLeases(t *testing.T) {
	p := newProfile()
	p.work.testing = true
	for _, e := range []tap.Event{
		{Kind: tap.Publish, Log: "plain"},
		{Kind: tap.Publish, Log: "ids", IDs: []tap.DedupID{{ID: "x"}}},
		{Kind: tap.Put, Log: "values", Compactable: true},
		{Kind: tap.Put, Log: "locks", Compactable: true, TTLs: []time.Duration{time.Second}},
	} {
		e.After, e.Shard = true, tap.AnyShard
		p.add(0, e)
		p.add(0, e)
	}
	var names []string
	for _, f := range p.firstPass(selection{hasApps: true, actions: []action{outage, compact}}) {
		names = append(names, f.String())
	}
	if got, want := strings.Join(names, ","), "outage after publish ids #2,compact after put values #2"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestRenewalsDuringWorkComeFirst(t *testing.T) {
	p := newProfile()
	p.work.testing = true
	renew := func(times int) {
		for range times {
			p.add(0, tap.Event{After: true, Kind: tap.Put, Log: "locks", Shard: tap.AnyShard, TTLs: []time.Duration{time.Second}})
			p.add(0, tap.Event{After: true, Kind: tap.Deliver, Log: "locks"}) // it watches its lease
		}
	}
	renew(10)
	p.add(0, tap.Event{After: true, Kind: tap.Deliver, Log: "jobs"})
	renew(3)
	p.add(0, tap.Event{Kind: tap.Ack, Log: "jobs", Shard: tap.AnyShard})
	renew(10)

	selected := selection{hasApps: true, actions: []action{pause}, operations: []operationPattern{{kind: tap.Put}}}
	var order []int
	tried := map[fault]bool{}
	for _, f := range p.firstPass(selected) {
		order, tried[f] = append(order, f.occurrence), true
	}
	for f := range p.laterPasses(rand.New(rand.NewPCG(1, 1)), selected, nil, tried) {
		order = append(order, f.occurrence)
	}
	if len(order) != 23 || order[0] != 12 || min(order[1], order[2]) != 11 || max(order[1], order[2]) != 13 {
		t.Errorf("got the occurrences %v, want 12, then 11 and 13, and then the 20 idle ones", order)
	}
}

func TestRepeatingOperationIsHitThroughoutTheTest(t *testing.T) {
	put := tap.Point{After: true, Kind: tap.Put, Log: "locks", Shard: tap.AnyShard}
	for name, e := range map[string]tap.Event{"renewal": {Point: put, TTLs: []time.Duration{time.Second}}, "heartbeat": {Point: put}} {
		in := newInjector(t.Context(), plan{}, 0, nil)
		repeat := func(times int) {
			for range times {
				in.seen.add(0, e)
			}
		}
		repeat(10)
		in.beginTest()
		repeat(30)
		in.endTest(time.Minute)
		repeat(100)
		in.disarm()
		var thirds [3]int
		for _, f := range in.seen.firstPass(selection{hasApps: true, actions: []action{pause}}) {
			if f.occurrence > 10 && f.occurrence <= 40 {
				thirds[(f.occurrence-11)/10]++
			}
		}
		if thirds != [3]int{1, 1, 1} {
			t.Errorf("%s: the thirds of the test get %v faults, want one each", name, thirds)
		}
	}
}

func TestCrashesSpanTheTestAndNeverRepeat(t *testing.T) {
	p := newProfile()
	p.testTime = time.Second // no operation has shown any work
	tried := map[fault]bool{}
	var latest time.Duration
	for f := range p.laterPasses(rand.New(rand.NewPCG(1, 1)), selection{hasApps: true}, []int{0}, nil) {
		if tried[f] {
			t.Fatalf("%v runs twice", f)
		}
		tried[f], latest = true, max(latest, f.at)
	}
	if latest != p.testTime {
		t.Errorf("the latest crash is at %v, want %v", latest, p.testTime)
	}
}

func TestHoldOutlastsOnlyTheTTLsThatItCan(t *testing.T) {
	p := newProfile()
	p.add(0, tap.Event{Kind: tap.Put, Log: "locks", TTLs: []time.Duration{3 * time.Second, 24 * time.Hour}})
	p.add(0, tap.Event{Kind: tap.Publish, Log: "calls", TTLs: []time.Duration{10 * time.Second}})
	for log, want := range map[string]time.Duration{"audit": 4 * time.Second, "calls": 11 * time.Second} {
		if got := p.hold(fault{action: delay, Log: log}, false); got != want {
			t.Errorf("%s: got %v, want %v", log, got, want)
		}
	}
}
