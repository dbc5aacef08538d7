// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"testing"
	"time"

	"margay.dev/wire/control"
)

func TestListingNoMovesCostsNoMoreWithTenTimesTheShards(t *testing.T) {
	var allocations [2]float64
	for i, shards := range []int{20, 200} {
		withRig(t, 3, control.Log{Shards: shards, Replicas: 3}, func(r *rig) {
			r.settle()
			allocations[i] = testing.AllocsPerRun(1, func() { r.Moves(r.ctx) })
		})
	}
	if allocations[1] > 2*allocations[0] {
		t.Errorf("%v allocations rise to %v", allocations[0], allocations[1])
	}
}

func TestNewMovesAreListedAtOnce(t *testing.T) {
	for cause, change := range map[string]func(*rig){
		"a drain": func(r *rig) { r.must(r.DrainNode(r.ctx, "b1")) },
		"a lost broker": func(r *rig) {
			r.nodes["b1"].down = true
			time.Sleep(2 * r.Policy.HealAfter)
			r.beat()
		},
	} {
		withRig(t, 4, control.Log{Shards: 4, Replicas: 3}, func(r *rig) {
			r.settle()
			change(r)
			if len(r.Moves(r.ctx)) == 0 {
				r.t.Errorf("after %s, no move is pending", cause)
			}
		})
	}
}
