// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"slices"
	"testing"

	"margay.dev/wire/control"
)

func TestPromotionElsewhereAbandonsALostOnlyCopy(t *testing.T) {
	withRig(t, 2, control.Log{Replicas: 1}, func(r *rig) {
		holder, other := r.shard().Leader, "b1"
		if holder == other {
			other = "b2"
		}
		_, err := r.store.Lead(r.ctx, holder, []control.ShardRef{r.snapshot().Assignments[0].Ref()})
		r.must(err)
		r.wipe(holder)
		r.run(1)
		_, err = r.PromoteShard(r.ctx, orders, 0, control.PromoteRequest{Node: other, Force: true})
		r.must(err)
		if set := r.snapshot().Assignments[0].Replication; !slices.Contains(set.Abandoned, holder) {
			t.Errorf("%s is not told to keep its files: %+v", holder, set)
		}
	})
}
