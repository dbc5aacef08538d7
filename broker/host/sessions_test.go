// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/shard"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// A reopened queue reads its log to find relocated messages. Delivery, retention and trims wait for that.
func TestQueueReopensWhileALastWillSessionIsConnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := hosttest.Log(func(l *control.Log) { l.Keep = control.KeepUnsettled })
		r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l))
		s := r.Shard(l.ID, 0)
		s.Post(&shard.GroupCommand{Op: group.Create, Name: "g", Group: 1, Settings: new(batch.DefaultGroupSettings())}, nil)
		publishers(t, s, 1, 3)
		// Compact the first message away from the start of the log while the group still needs it.
		first, _ := s.Find(0)
		second, _ := s.Find(1)
		message := batch.Carried{Value: []byte("x"), Timestamp: 1, Generation: 1, AppendTime: s.Now()}
		s.Post(&shard.Carry{Records: []batch.Carried{message}, Sequence: []uint64{first}}, nil)
		synctest.Wait()
		s.Post(shard.Carried{Head: shard.ReclaimHead{To: shard.LogStart{Sequence: second, Offset: 1}}}, nil)
		synctest.Wait()

		r.Host.Sessions().Claim(host.Ref{Log: l.ID}, 7, t)
		r.Plane.Set()
		synctest.Wait()
		r.Plane.Set(l)
		synctest.Wait()
		if _, err := r.Shard(l.ID, 0).Trim(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
	})
}
