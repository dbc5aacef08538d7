// SPDX-License-Identifier: Apache-2.0

package linkhealth

import (
	"testing"
	"time"
)

type fakeLink struct {
	speed Speed
	idle  bool
	tests int
}

func (l *fakeLink) Strained() bool { return !l.idle }
func (l *fakeLink) BeginTest()     { l.tests++ }
func (l *fakeLink) EndTest() Speed { return l.speed }

// ticksUntil returns the ticks until the verdict is the given one, or zero if that takes ten minutes.
func ticksUntil(j *Judge, slow bool, peers ...Peer) int {
	for i := range 6000 {
		j.Tick(peers)
		if j.Slow() == slow {
			return i + 1
		}
	}
	return 0
}

func TestVerdicts(t *testing.T) {
	at := func(rate float64, trip time.Duration) Link { return &fakeLink{speed: Speed{rate, trip}} }
	thin := at(125e3, 80*time.Millisecond)
	for name, tc := range map[string]struct {
		a, b   Link
		others float64
		slow   bool
	}{
		"its links are slow":       {thin, thin, 1e6, true},
		"all links are slow":       {thin, thin, 400e3, false},
		"one link is slow":         {thin, at(AmpleRate, 0), AmpleRate, false},
		"its processor is busy":    {at(3e6, 0), at(3e6, 0), 1e9, false},
		"it is distant":            {at(300e3, 150*time.Millisecond), thin, 1e9, false},
		"a peer's disk is blocked": {thin, at(0, 0), 1e9, false},
		"a peer cannot be tested":  {thin, nil, 1e9, false},
	} {
		if n := ticksUntil(new(Judge), true, Peer{"a", tc.a, tc.others}, Peer{"b", tc.b, tc.others}); (n > 0) != tc.slow || n > 100 {
			t.Errorf("%s: slow after %d ticks", name, n)
		}
	}
}

func TestRoundsAreRare(t *testing.T) {
	for idle, most := range map[bool]int{true: 0, false: 12} {
		l := &fakeLink{speed: Speed{Rate: 1e5}, idle: idle}
		ticksUntil(new(Judge), true, Peer{"a", l, 1e5}, Peer{Name: "b"})
		if l.tests > most {
			t.Errorf("idle %v: %d tests in ten minutes", idle, l.tests)
		}
	}
}

func TestEachRelapseDelaysTheRecovery(t *testing.T) {
	j, l, last := new(Judge), new(fakeLink), 0
	peers := []Peer{{"a", l, 1e6}, {"b", l, 1e6}}
	for range 3 {
		l.speed.Rate = 240e3
		ticksUntil(j, true, peers...)
		l.speed.Rate = 260e3
		if ticksUntil(j, false, peers...) != 0 {
			t.Fatal("it recovered just above the threshold")
		}
		l.speed.Rate = 1e6
		took := ticksUntil(j, false, peers...)
		if took <= last*3/2 {
			t.Fatalf("recoveries took %d and then %d ticks", last, took)
		}
		last = took
	}
}
