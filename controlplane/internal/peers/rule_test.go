// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"errors"
	"slices"
	"testing"
)

const unreachable State = "unreachable"

var abc = []string{"a", "b", "c"}

// decisionOf returns what node i decides if the nodes a, b and c have the given states and lists.
func decisionOf(i int, states [3]State, lists [3][]string) decision {
	var replies []reply
	for j, name := range abc {
		if j == i || !slices.Contains(lists[i], name) {
			continue
		}
		r := reply{Name: name, greeting: greeting{Name: name, State: states[j], Names: lists[j]}}
		if states[j] == unreachable {
			r.greeting, r.err = greeting{}, errors.New("no response")
		}
		replies = append(replies, r)
	}
	return decide(greeting{Name: abc[i], State: states[i], Names: lists[i]}, false, replies)
}

func TestClusterIsFoundedOnceAndOnlyIfAllOthersAreEmpty(t *testing.T) {
	all := []State{stateEmpty, stateSingle, stateJoining, stateMember, unreachable, "of a later release"}
	founders := map[[3]State]int{
		{stateEmpty, stateEmpty, stateEmpty}:  0,
		{stateSingle, stateEmpty, stateEmpty}: 0,
		{stateEmpty, stateSingle, stateEmpty}: 1,
		{stateEmpty, stateEmpty, stateSingle}: 2,
	}
	for k := range len(all) * len(all) * len(all) {
		states := [3]State{all[k%len(all)], all[k/len(all)%len(all)], all[k/len(all)/len(all)]}
		for i, own := range states {
			if !slices.Contains(all[:3], own) { // it is not searching
				continue
			}
			d := decisionOf(i, states, [3][]string{abc, abc, abc})
			founder, exists := founders[states]
			hasMember := slices.Contains(states[:], stateMember)
			if d.founds() != (exists && founder == i) || (len(d.members) > 0) != (hasMember && own != stateSingle) ||
				(d.err != nil) != (hasMember && own == stateSingle) {
				t.Errorf("%s among %v decides %+v", abc[i], states, d)
			}
		}
	}
}

func TestDifferentListsHaveNoFounder(t *testing.T) {
	empty, lists := [3]State{stateEmpty, stateEmpty, stateEmpty}, [3][]string{{"a", "c"}, {"b", "c"}, abc}
	for i := range abc {
		if decisionOf(i, empty, lists).founds() {
			t.Errorf("%s founds a cluster", abc[i])
		}
	}
}

func TestEmptyNodeAtAnotherPeersAddressProvesNothing(t *testing.T) {
	fromB := greeting{Name: "b", State: stateEmpty, Names: abc}
	replies := []reply{{Name: "b", greeting: fromB}, {Name: "c", greeting: fromB}}
	if decide(greeting{Name: "a", State: stateEmpty, Names: abc}, false, replies).founds() {
		t.Error("a founds a cluster without a response from c")
	}
}

func TestNodeThatIsUnlistedOrForbiddenDoesNotFound(t *testing.T) {
	list := []string{"b"}
	replies := []reply{{Name: "b", greeting: greeting{Name: "b", State: stateEmpty, Names: list}}}
	if decide(greeting{Name: "a", State: stateSingle, Names: list}, false, replies).founds() {
		t.Error("an unlisted node founds a cluster")
	}
	if alone := (greeting{Name: "b", State: stateEmpty, Names: list}); decide(alone, true, nil).founds() || !decide(alone, false, nil).founds() {
		t.Error("--no-create does not decide whether the only peer founds a cluster")
	}
}
