// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// parseSeats reads one word for each seat: its name, then flags. L leads, v votes, n is not added yet,
// x is not a member, d drains, u is unfit and U is also absent.
func parseSeats(text string) (seats []seat) {
	for word := range strings.FieldsSeq(text) {
		has := func(flags string) bool { return strings.ContainsAny(word[1:], flags) }
		seats = append(seats, seat{
			ID: word[:1], Draining: has("d"), leader: has("L"), voter: has("Lv"),
			added: !has("n"), wanted: !has("x"), fit: !has("uU"), absent: has("U"),
		})
	}
	return seats
}

// settle takes steps until none is left, and describes them.
func settle(t *testing.T, seats []seat) (steps []string, _ []seat) {
	t.Helper()
	for range 30 {
		step, m := nextStep(seats)
		i := slices.IndexFunc(seats, func(s seat) bool { return s.ID == m.ID })
		switch step {
		case none:
			return steps, seats
		case add:
			seats[i].added = true
		case promote, demote:
			if seats[i].leader || !hasMajorityAfter(seats, i) {
				t.Fatalf("%v %s halts the catalog: %+v", step, m.ID, seats)
			}
			seats[i].voter = step == promote
		case remove:
			seats = slices.Delete(seats, i, i+1)
		case handOver:
			for j := range seats {
				seats[j].leader = j == i
			}
		}
		steps = append(steps, fmt.Sprint(step, " ", m.ID))
	}
	t.Fatalf("the steps do not end: %v", steps)
	return nil, nil
}

func TestStepsTowardsAnOddNumberOfVoters(t *testing.T) {
	for seats, want := range map[string]string{
		"aL bn":             "add b",
		"aL b cu":           "",
		"aL b c":            "promote b, promote c",
		"aL bv cv d":        "",
		"aL bv cv d e":      "promote d, promote e",
		"aL bv cvu d":       "",
		"aL bv cvU":         "",
		"aL bv cvU d":       "demote c, promote d",
		"aL bv cvxu du":     "",
		"aL bv cvxu d":      "demote c, remove c, promote d",
		"aL bv cvxu":        "demote c, remove c, demote b",
		"aLd bv cv d":       "promote d, hand over to b, demote a",
		"aLd b":             "promote b, hand over to b, demote a",
		"aLd bu":            "",
		"aL bv cvd du":      "demote c, demote b",
		"aL bvu cv dv evxu": "demote b, demote e, remove e",
	} {
		if steps, _ := settle(t, parseSeats(seats)); strings.Join(steps, ", ") != want {
			t.Errorf("%s: got %q, want %q", seats, strings.Join(steps, ", "), want)
		}
	}
}

func TestStepsEndAndKeepAMajorityFromEveryState(t *testing.T) {
	var flags []string
	for _, vote := range []string{"", "v"} {
		for _, role := range []string{"", "d", "x"} {
			for _, health := range []string{"", "u", "U"} {
				flags = append(flags, vote+role+health)
			}
		}
	}
	for _, leader := range []string{"aL", "aLd", "aLx"} {
		for n := range len(flags) * len(flags) * len(flags) {
			text := fmt.Sprintf("%s b%s c%s d%s", leader, flags[n%len(flags)], flags[n/len(flags)%len(flags)], flags[n/len(flags)/len(flags)])
			_, seats := settle(t, parseSeats(text))
			if !slices.ContainsFunc(seats, func(s seat) bool { return s.leader && s.voter }) {
				t.Fatalf("%s ends without a leader: %+v", text, seats)
			}
		}
	}
}

func TestMemberAwaitsOnlyAVacantVote(t *testing.T) {
	three := []Member{{ID: "a"}, {ID: "b"}, {ID: "c"}}
	for name, c := range map[string]struct {
		members []Member
		voters  []string
		want    bool
	}{
		"new third member":   {three, []string{"a", "b"}, true},
		"replaced voter":     {three, []string{"a", "b", "old c"}, true},
		"voter":              {three, []string{"c"}, false},
		"second member":      {three[1:], []string{"b"}, false},
		"fourth member":      {append(three[:3:3], Member{ID: "d"}), []string{"a", "b", "d"}, false},
		"member that drains": {append(three[:2:2], Member{ID: "c", Draining: true}, Member{ID: "d"}), []string{"a", "b"}, false},
	} {
		if got := AwaitsVote("c", c.members, c.voters); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
