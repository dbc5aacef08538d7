// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// startGrowth asks for n shards, and returns a function that runs the cluster until the request ends.
func (r *rig) startGrowth(n int) (result func() error) {
	done, preset := make(chan error, 1), r.snapshot().Logs[0].Preset
	go func() {
		_, err := r.Logs().Update(r.ctx, preset, orders, 0, control.LogPatch{Shards: &n, MoveKeys: true})
		done <- err
	}()
	synctest.Wait()
	return func() error {
		for len(done) == 0 {
			r.run(1)
			synctest.Wait()
		}
		return <-done
	}
}

func (r *rig) expectShards(first, current, next int) {
	r.t.Helper()
	snap := r.snapshot()
	if l := snap.Logs[0]; l.FirstShards != first || l.Shards != current || l.NextShards != next || len(snap.Assignments) != current {
		r.t.Fatalf("first %d, current %d, next %d with %d assignments; want %d, %d, %d",
			l.FirstShards, l.Shards, l.NextShards, len(snap.Assignments), first, current, next)
	}
}

func TestShardsAreAddedOnceEveryBrokerHasSavedTheAnnouncement(t *testing.T) {
	withRig(t, 3, control.Log{Shards: 2, Replicas: 3}, func(r *rig) {
		r.nodes["b3"].saved = r.snapshot().Version
		result := r.startGrowth(6)
		r.run(4)
		synctest.Wait()
		r.expectShards(2, 2, 6)
		r.nodes["b3"].saved = 0
		r.must(result())
		r.expectShards(2, 6, 0)
		r.must(r.startGrowth(6)()) // repeating it changes nothing
		r.expectShards(2, 6, 0)
		r.refused(r.startGrowth(5)(), code.BadRequest, "cannot be removed")
	})
}

func TestAddedShardsEvenOutTheirLogsLeaders(t *testing.T) {
	withRig(t, 3, control.Log{Shards: 2, Replicas: 1}, func(r *rig) {
		other := control.Log{ID: [16]byte{2}, Name: "other", Shards: 9}
		other.SetDefaults()
		idle := slices.DeleteFunc([]string{"b1", "b2", "b3"}, func(node string) bool {
			return slices.ContainsFunc(r.snapshot().Assignments, func(a brokerapi.Assignment) bool { return a.Leader == node })
		})[0]
		_, err := r.store.Create(r.ctx, other, idle) // which is now the busiest broker
		r.must(err)
		r.Policy.RebalanceAfter = 0
		r.must(r.startGrowth(3)())
		if got := r.snapshot().Assignments[2].Leader; got != idle {
			r.t.Errorf("%s leads the new shard, although %s leads none of the log", got, idle)
		}
	})
}

func TestGrowthNeedsEveryBroker(t *testing.T) {
	withRig(t, 3, control.Log{Shards: 2, Replicas: 3}, func(r *rig) {
		r.nodes["b2"].down = true
		r.run(5)
		r.refused(r.startGrowth(4)(), code.Unavailable, "b2 is down")
		r.expectShards(0, 2, 0)

		r.must(r.restart("b2"))
		r.run(1)
		r.nodes["b2"].saved = r.snapshot().Version
		r.refused(r.startGrowth(4)(), code.Unavailable, "b2 has not confirmed")
		r.expectShards(0, 2, 0) // withdrawn
	})
}

// announce leaves the log as an instance does that dies between the two commits.
func (r *rig) announce(n int) {
	r.must(r.store.Transact(r.ctx, func(tx *store.Tx) error {
		l, err := tx.Named(orders)
		l.FirstShards, l.NextShards = l.Shards, n
		tx.ChangeLog(l)
		return err
	}))
}

func TestInterruptedGrowthIsFinishedOrWithdrawn(t *testing.T) {
	withRig(t, 3, control.Log{Shards: 2, Replicas: 3}, func(r *rig) {
		ctx, stop := context.WithCancel(r.ctx)
		defer stop()
		go r.RunPlanner(ctx)
		r.announce(4)
		r.run(int(abandonedAfter/time.Second) - 2)
		r.expectShards(2, 2, 4)
		r.run(4)
		r.expectShards(0, 2, 0)

		r.announce(4)
		r.must(r.startGrowth(4)())
		r.expectShards(2, 4, 0)
	})
}

func TestMergeOfARestoredCatalogLosesNoShard(t *testing.T) {
	withRig(t, 3, control.Log{Shards: 2, Replicas: 3}, func(r *rig) {
		merge := func(snap brokerapi.Snapshot, version uint64) {
			r.t.Helper()
			from := caller{node: "b1", head: store.Head{Version: version, Tag: "lost", Time: time.Now().UnixMicro()}}
			_, err := r.recover(r.ctx, from, brokerapi.Recovery{Snapshot: snap})
			r.must(err)
		}
		small := r.snapshot()
		grown := r.snapshot()
		grown.Logs[0].FirstShards, grown.Logs[0].Shards = 2, 3
		added := grown.Assignments[1]
		added.Shard = 2
		grown.Assignments = append(grown.Assignments, added)

		// The restored catalog's log has changed since, so its version is not the lower one.
		merge(grown, small.Version+1)
		r.expectShards(2, 3, 0)

		small.Logs[0].Version = r.snapshot().Version + 100
		merge(small, small.Logs[0].Version)
		r.expectShards(2, 3, 0)
	})
}

func TestQueueGrowsOnlyAtFormat10(t *testing.T) {
	for _, l := range []control.Log{{Preset: control.PresetQueue}, {Preset: control.PresetStream, Keep: control.KeepUnsettled}} {
		l.Shards, l.Replicas = 2, 3
		withRig(t, 3, l, func(r *rig) {
			raise := func(version, next control.Format) {
				r.must(r.store.Transact(r.ctx, func(tx *store.Tx) error {
					tx.RaiseFormat(version, next)
					return nil
				}))
			}
			r.refused(r.startGrowth(4)(), code.Unsupported, "margay format raise 10")
			r.expectShards(0, 2, 0)
			raise(0, control.FormatSharedIDs)
			r.refused(r.startGrowth(4)(), code.Unsupported, "margay format raise 10") // the rise is unfinished
			raise(control.FormatSharedIDs, 0)
			r.must(r.startGrowth(4)())
			r.expectShards(2, 4, 0)
		})
	}
}
