// SPDX-License-Identifier: Apache-2.0

package assignor

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestRangeDividesEqualTopicsAlike(t *testing.T) {
	both := Member{Topics: []string{"a", "b"}}
	got := Assign(Range, []Member{both, both, {Topics: []string{"c", "missing"}}}, map[string]int{"a": 3, "b": 3, "c": 1})
	if want := "[[{a 0} {a 1} {b 0} {b 1}] [{a 2} {b 2}] [{c 0}]]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestUniformSharesEachTopicWithANewMember(t *testing.T) {
	topics, sizes := []string{"a", "b"}, map[string]int{"a": 2, "b": 2}
	first := Member{Topics: topics, Assigned: Assign(Uniform, []Member{{Topics: topics}}, sizes)[0]}
	got := Assign(Uniform, []Member{first, {Topics: topics}}, sizes)
	if want := "[[{a 0} {b 0}] [{a 1} {b 1}]]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestUniformIsCompleteBalancedAndStable(t *testing.T) {
	for seed := range uint64(500) {
		rng := rand.New(rand.NewPCG(seed, 0))
		members := make([]Member, 1+rng.IntN(8))
		for range 3 { // each round starts from the assignment for other topics
			sizes, subscribed := map[string]int{}, map[string]bool{}
			for i := range members {
				members[i].Topics = nil
			}
			for _, topic := range []string{"a", "b", "c", "d"} {
				sizes[topic] = rng.IntN(12)
				for i := range members {
					if rng.IntN(3) > 0 {
						members[i].Topics = append(members[i].Topics, topic)
						subscribed[topic] = true
					}
				}
			}
			result := Assign(Uniform, members, sizes)
			owned, total := map[Partition]bool{}, 0
			for i, partitions := range result {
				members[i].Assigned = partitions
				for _, p := range partitions {
					if owned[p] || int(p.Index) >= sizes[p.Topic] || !slices.Contains(members[i].Topics, p.Topic) {
						t.Fatalf("seed %d: member %d must not have %v: %v", seed, i, p, result)
					}
					owned[p] = true
					for j, other := range members {
						if slices.Contains(other.Topics, p.Topic) && len(partitions) > len(result[j])+1 {
							t.Fatalf("seed %d: %v should move from member %d to %d: %v", seed, p, i, j, result)
						}
					}
				}
			}
			for topic := range subscribed {
				total += sizes[topic]
			}
			if len(owned) != total {
				t.Fatalf("seed %d: %d of %d partitions are assigned", seed, len(owned), total)
			}
			if again := Assign(Uniform, members, sizes); !slices.EqualFunc(again, result, slices.Equal) {
				t.Fatalf("seed %d: without a change, %v became %v", seed, result, again)
			}
		}
	}
}
