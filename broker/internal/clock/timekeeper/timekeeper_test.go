// SPDX-License-Identifier: Apache-2.0

package timekeeper

import (
	"fmt"
	"testing"
)

const (
	hour  = 3600 * second
	epoch = 1000 * hour
)

// at returns the clocks after elapsed time, on a machine whose wall clock is ahead.
func at(elapsed, ahead int64) Now {
	return Now{Wall: epoch + elapsed + ahead, Steady: elapsed, Interval: elapsed}
}

func hear(k *Keeper, now Now, peers ...int64) {
	for i, ahead := range peers {
		k.Hear(now, fmt.Sprint(i), Reading{Wall: epoch + now.Steady + ahead, Peer: true})
	}
}

func TestAgreedTimeFollowsOnlyAMajority(t *testing.T) {
	for _, tc := range []struct {
		name       string
		own        int64
		heard      []int64
		registered int
		want       int64
	}{
		{"own clock is ahead", hour, []int64{0, 0}, 2, 0},
		{"own clock is behind", -hour, []int64{0, 0}, 2, 0},
		{"a peer is ahead", 0, []int64{hour, 0}, 2, 0},
		{"one peer is left", hour, []int64{0}, 2, 0},
		{"no peer is left", hour, nil, 2, 0},
		{"no peer is registered", hour, nil, 0, 0},
		{"all differ", hour, []int64{2 * hour, 3 * hour}, 2, 0},
		{"two of four", hour, []int64{hour, 0, 0}, 3, 0},
		{"two of five are cut off", hour, []int64{hour}, 4, 0},
		{"all step", hour, []int64{hour, hour}, 2, hour},
		{"the others step", 0, []int64{-hour, -hour}, 2, -hour},
		{"a small correction", 100 * millisecond, []int64{0, 0}, 2, 100 * millisecond},
	} {
		k, now := New(at(0, 0), Agreed), at(second, tc.own)
		hear(k, now, tc.heard...)
		k.Review(now, tc.registered)
		if got := Time(now.Wall, now.Steady, k.Offset()) - epoch - second; got != tc.want {
			t.Errorf("%s: the time is %d us ahead, want %d", tc.name, got, tc.want)
		}
	}
}

func TestOldAndSlowReadingsDoNotCount(t *testing.T) {
	k := New(at(0, 0), Agreed)
	hear(k, at(0, 0), hour)
	now := at(readingLife+1, hour)
	k.Hear(now, "slow", Reading{Wall: epoch, RoundTrip: hour, Peer: true})
	if k.Review(now, 2); k.Offset() != epoch {
		t.Errorf("the time moved by %d us", k.Offset()-epoch)
	}
}

func TestFirstTime(t *testing.T) {
	for _, tc := range []struct {
		name  string
		own   int64
		heard []int64
		want  int64
		state State
	}{
		{"confirmed", 0, []int64{0}, 0, Agreed},
		{"outvoted ahead", hour, []int64{0, 0}, 0, Agreed},
		{"outvoted behind", -hour, []int64{0, 0}, 0, Agreed},
		{"ahead of the only other", hour, []int64{0}, 0, Assumed},
		{"the only other is ahead", 0, []int64{hour}, 0, Assumed},
		{"all differ", -hour, []int64{hour, 0}, 0, Assumed},
		{"alone", hour, nil, hour, Unconfirmed},
	} {
		k := New(at(0, tc.own), Unknown)
		hear(k, at(hour, tc.own), tc.heard...) // patience does not start with the process
		if ready := k.Need(at(hour, tc.own)); ready != (tc.state == Agreed) {
			t.Errorf("%s: ready at once: %t", tc.name, ready)
		}
		if !k.Need(at(hour+Patience, tc.own)) || k.State() != tc.state || k.Offset()-epoch != tc.want {
			t.Errorf("%s: state %d, %d us ahead; want %d, %d", tc.name, k.State(), k.Offset()-epoch, tc.state, tc.want)
		}
	}
}

func TestFirstTimeIsAPeersAgreedTime(t *testing.T) {
	k := New(at(0, hour), Unknown)
	k.Hear(at(0, hour), "b", Reading{Wall: epoch + hour, Agreed: epoch, Peer: true})
	if k.State() != Agreed || k.Offset() != epoch {
		t.Errorf("state %d, %d us ahead", k.State(), k.Offset()-epoch)
	}
}

func TestSingleNodeSlews(t *testing.T) {
	for _, sign := range []int64{1, -1} {
		k := New(at(0, 0), Assumed)
		for elapsed := int64(hour); elapsed < hour+91*second; elapsed += second { // after an idle hour
			k.Slew(at(elapsed, sign*hour))
		}
		if got := k.Offset() - epoch; got != sign*100*millisecond {
			t.Errorf("the time moved by %d us", got)
		}
	}
}

func TestSuspensionCounts(t *testing.T) {
	k := New(at(0, 0), Assumed)
	if k.Slept(at(0, 5*hour), hour); k.Offset() != epoch+hour {
		t.Errorf("the time moved by %d us", k.Offset()-epoch)
	}
}

func TestResume(t *testing.T) {
	for _, tc := range []struct {
		name                string
		before, after, want int64 // how far the wall clock was and is ahead, and the time
	}{
		{"still ahead", hour, hour, 0},
		{"was ahead", hour, 0, 0},
		{"was a little ahead", 2 * second, 0, -2 * second},
		{"still behind", -hour, -hour, -10 * second},
		{"was behind", -hour, 0, 0},
	} {
		now := at(10*second, tc.after)
		k := New(now, Assumed)
		if k.Resume(now, epoch, epoch+tc.before); k.Offset()-epoch != tc.want {
			t.Errorf("%s: the time is %d us ahead, want %d", tc.name, k.Offset()-epoch, tc.want)
		}
	}
}
