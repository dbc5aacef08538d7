// SPDX-License-Identifier: Apache-2.0

package election

import (
	"encoding/json"
	"testing"

	"margay.dev/internal/brokerapi"
)

func parse(t *testing.T, text string) (a brokerapi.Assignment) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &a); err != nil {
		t.Fatal(err)
	}
	return a
}

func encode(t *testing.T, a brokerapi.Assignment) string {
	t.Helper()
	text, err := json.Marshal(a)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestAppointedSetIsConverted(t *testing.T) {
	const copies = `"copies":[{"node":"a","disk":"disk of a","generation":5,"version":2},{"node":"b","disk":"disk of b","generation":5,"version":2}]`
	for name, tc := range map[string]struct{ stored, want string }{
		"a leader": {
			`{"leader":"a","generation":5,"replication":{"members":["a","b"],"version":2,"leader_start":"x","complete_since":4}}`,
			`{"leader":"a","generation":5,"replication":{"members":["a","b"],"version":2,"leader_start":"x","complete_since":4,` + copies + `}}`,
		},
		"an open election with a lost member": {
			`{"generation":5,"replication":{"members":["a","b"],"version":2,"lost":["b"],"changing":true,"successor":"a"}}`,
			`{"generation":5,"replication":{"members":["a","b"],"version":2,"lost":["b"],"changing":true,` + copies + `}}`,
		},
		"a learner": {
			`{"leader":"a","generation":5,"replication":{"members":["a","b"],"version":1,"learner":"c","move":{"from":["a","b"],"to":["a","c"]}}}`,
			`{"leader":"a","generation":5,"replication":{"members":["a","b"],"version":2,"changing":true,"retired":["c"],` + copies + `}}`,
		},
		"an only copy that was to move": {
			`{"generation":5,"replication":{"members":["a"],"move":{"from":["a"],"to":["b"]}}}`,
			`{"leader":"a","generation":5,"single":{"copy":{"node":"a","disk":"disk of a","generation":5}}}`,
		},
	} {
		view, stored := newScene("abc").view(), parse(t, tc.stored)
		d := view.Decide(stored)
		if got, want := encode(t, d.Assignment), encode(t, parse(t, tc.want)); got != want || !d.Changed {
			t.Errorf("%s:\n got %s\nwant %s", name, got, want)
		}
		if encode(t, stored) != encode(t, parse(t, tc.stored)) {
			t.Errorf("%s: the input was modified", name)
		}
		if _, again := view.Convert(d.Assignment); again {
			t.Errorf("%s: converted twice", name)
		}
	}
}

// A single node cannot open a shard whose replicas elect.
func TestConversionLeavesAnOnlyCopyAlone(t *testing.T) {
	a := brokerapi.Assignment{Leader: "a", Generation: 5}
	if got, changed := newScene("a").view().Convert(a); changed || got != a {
		t.Errorf("got %+v", got)
	}
	if got := Start(a, []string{"b"}, "", "test"); got != a {
		t.Errorf("a move began without the switch: %+v", got.Replication)
	}
}

func TestOnlyALaterSnapshotSupersedesAConvertedSet(t *testing.T) {
	at := func(generation, version uint64, members ...string) brokerapi.Assignment {
		a := brokerapi.Assignment{Leader: "a", Generation: generation}
		if len(members) > 0 {
			a.Replication = &brokerapi.Replication{Members: members, Version: version}
		}
		return a
	}
	history := []brokerapi.Assignment{at(4, 0, "a", "b", "c"), at(5, 0, "a", "b", "c"), at(5, 1, "a", "b"), at(5, 0), at(6, 0), at(7, 0, "a")}
	for i, stored := range history {
		stored, _ = newScene("abc").view().Switch(stored)
		for k, seen := range history {
			if got := Supersedes(seen, stored); got != (k > i) {
				t.Errorf("state %d supersedes state %d: %t", k, i, got)
			}
		}
	}
}
