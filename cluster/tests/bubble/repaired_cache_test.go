// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/storage/inspect"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// A node that stops in order saves a snapshot of the keys, which a repair does not change.
func TestCacheForgetsKeysThatARepairHasDeleted(t *testing.T) {
	for _, removed := range []int{0, 1} {
		Run(t, 1, func(t *testing.T, b *Bubble) {
			x, ctx := startBrokers(t, b), t.Context()
			x.create(control.PresetCache, control.LogSpec{Replicas: new(1), SegmentBytes: new(int64(64 << 10))})
			const keys = 30
			k := x.Connect().Cache("s")
			for i := range keys {
				must(k.Put(ctx, fmt.Sprint(i), make([]byte, 10<<10)))(t)
			}
			n := x.leader()
			n.Stop()
			if len(n.files("shards", ".snap")) != 1 {
				t.Fatal("the node has saved no snapshot")
			}
			file := slices.Sorted(slices.Values(n.files("shards", ".seg")))[removed]
			must(0, n.disk.Remove(file))(t)
			loss := must(inspect.Repair(n.disk, path.Dir(file), time.Now(), shard.NewSalvage(control.MaxDedupWindow)))(t).Losses[0]
			n.Boot()
			x.awaitOnline()

			if count, want := must(k.Count(ctx))(t), keys-(loss.ToOffset-loss.FromOffset); count != want {
				t.Errorf("without segment %d, the cache has %d keys, want %d", removed, count, want)
			}
			if _, err := k.Get(soon(t), fmt.Sprint(loss.FromOffset)); !errors.Is(err, code.NotFound) {
				t.Errorf("without segment %d, a get of a lost key returns %v", removed, err)
			}
		})
	}
}
