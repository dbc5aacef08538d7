// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestBusyShardsLeaveMemoryForTheDedupIDsOfOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const budget, idBytes = 1 << 20, 48
		l := hosttest.Log(func(l *control.Log) { l.Shards = 5 })
		r := hosttest.Start(t, memfs.New(nil), hosttest.NewPlane(l), func(c *host.Config) { c.KeyBytes = 2 * budget })
		answers, sent := hosttest.NewAnswers(), uint64(0)
		publish := func(shard uint32, id int) *code.Error {
			rec := batch.Record{Value: []byte("v"), Timestamp: 1}
			if id >= 0 {
				rec.Headers = []batch.Header{{Key: batch.DedupHeader, Value: fmt.Appendf(nil, "%0128d", id)}}
			}
			sent++
			_, err := hosttest.Ask(t, r.Shard(l.ID, shard), answers, hosttest.RequestOf(t, answers, sent, rec))
			return err
		}
		stored := 0
		for shard := range uint32(4) {
			for id := 0; publish(shard, id) == nil; id++ {
				if stored++; stored*idBytes > 3*budget/2 {
					t.Fatalf("%d ids are stored, with a budget of %d bytes", stored, budget)
				}
			}
			hosttest.WantRefusal(t, publish(shard, 1_000_000), code.TooMany)
			if duplicate, plain := publish(shard, 0), publish(shard, -1); duplicate != nil || plain != nil {
				t.Fatalf("a duplicate gets %v, and a record without an id %v", duplicate, plain)
			}
		}
		for id := range 50 {
			if err := publish(4, id); err != nil {
				t.Fatalf("id %d of a shard with few: %v", id, err)
			}
		}

		// The idle shards free the memory of their expired ids.
		time.Sleep(3 * time.Minute)
		for id := range budget / idBytes / 2 {
			if err := publish(4, id); err != nil {
				t.Fatalf("id %d after the window: %v", id, err)
			}
		}
	})
}
