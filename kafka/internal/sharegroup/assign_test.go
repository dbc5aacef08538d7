// SPDX-License-Identifier: Apache-2.0

package sharegroup

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"margay.dev/kafka/internal/group"
	"margay.dev/wire/batch"
)

// assigning is a group whose topics all have the queue group.
type assigning struct {
	*Group
	t       *testing.T
	now     time.Time
	leaders map[string][]string // by topic
}

func newAssigning(t *testing.T, leaders map[string][]string) *assigning {
	history := group.History{Log: batch.LogID{1}}
	a := &assigning{t: t, now: time.Unix(1000, 0), leaders: leaders}
	a.Group = New(func(name string) (group.History, []string) { return history, leaders[name] })
	a.Limits = group.Limits{Members: 100, Bytes: 1 << 20}
	for name := range leaders {
		if refusal := a.Record(group.ShareTopic{Name: name, History: history, Partitions: len(leaders[name])}); refusal != nil {
			t.Fatal(refusal)
		}
	}
	return a
}

func (a *assigning) beat(id string, epoch int32, topics ...string) {
	a.t.Helper()
	h := Heartbeat{Epoch: epoch, ID: id, Topics: topics, SessionTimeout: time.Minute}
	if _, refusal := a.Heartbeat(a.now, h); refusal != nil {
		a.t.Fatal(refusal)
	}
}

// expect takes the partitions of each member that has any, for a group with one topic.
func (a *assigning) expect(want string) {
	a.t.Helper()
	partitions := map[string][]int32{}
	for id, all := range a.Assignments(a.now) {
		for _, topic := range all {
			partitions[id] = topic.Partitions
		}
	}
	if got := fmt.Sprint(partitions); got != "map["+want+"]" {
		a.t.Errorf("got %s, want %s", got, want)
	}
}

func TestAssignmentFollowsMembersAndLeaders(t *testing.T) {
	a := newAssigning(t, map[string][]string{"t": {"x", "y", "z", "z"}})
	a.beat("a", JoinEpoch, "t")
	a.expect("a:[0 1 2 3]")
	a.beat("b", JoinEpoch, "t")
	a.expect("a:[0 1] b:[2 3]")
	a.beat("c", JoinEpoch, "t")
	a.expect("a:[0] b:[2 3] c:[1]")
	a.beat("d", JoinEpoch, "t")
	a.expect("a:[0] b:[2 3] c:[1] d:[2 3]")
	a.beat("a", LeaveEpoch)
	a.expect("b:[2 3] c:[1] d:[0]")

	a.leaders["t"][0] = ""
	a.expect("b:[0 2 3] c:[0 1] d:[0 2 3]")
	a.leaders["t"][0] = "y"
	a.expect("b:[2 3] c:[0 1] d:[2 3]")

	for range 2 { // c is silent
		a.now = a.now.Add(5 * time.Second)
		a.beat("b", Epoch)
		a.beat("d", Epoch)
	}
	a.expect("b:[2 3] d:[0 1]")
}

func TestEveryPartitionHasAMemberAndEveryMemberAPartition(t *testing.T) {
	subscriptions := [][]string{{"s"}, {"s", "t"}, {"t"}}
	brokers := []string{"", "v", "w", "x", "y", "z"}
	rng := rand.New(rand.NewPCG(1, 2))
	a := newAssigning(t, map[string][]string{"s": make([]string, 2), "t": make([]string, 7)})
	for step := range 5000 {
		switch id := fmt.Sprint(rng.IntN(20)); rng.IntN(3) {
		case 0:
			a.beat(id, JoinEpoch, subscriptions[rng.IntN(3)]...)
		case 1:
			a.beat(id, LeaveEpoch)
		default:
			leaders := a.leaders[subscriptions[rng.IntN(3)][0]]
			leaders[rng.IntN(len(leaders))] = brokers[rng.IntN(len(brokers))]
		}
		assignments := a.Assignments(a.now)
		if again := a.Assignments(a.now); !reflect.DeepEqual(again, assignments) {
			t.Fatalf("step %d: %v changed to %v without a cause", step, assignments, again)
		}
		uncovered := map[string]bool{}
		for _, m := range a.Current().Share.Members {
			if len(assignments[m.ID]) == 0 {
				t.Fatalf("step %d: member %s has no partition", step, m.ID)
			}
			for _, topic := range m.Topics {
				for p := range a.leaders[topic] {
					uncovered[fmt.Sprint(topic, p)] = true
				}
			}
		}
		for _, topic := range slices.Concat(slices.Collect(maps.Values(assignments))...) {
			for _, p := range topic.Partitions {
				delete(uncovered, fmt.Sprint(topic.Topic, p))
			}
		}
		if len(uncovered) > 0 {
			t.Fatalf("step %d: no member has %v", step, uncovered)
		}
	}
}
