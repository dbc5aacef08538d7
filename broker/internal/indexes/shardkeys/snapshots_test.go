// SPDX-License-Identifier: Apache-2.0

package shardkeys_test

import (
	"fmt"
	"path"
	"testing"
	"testing/synctest"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage/keyindex"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// All shards write their snapshots at once when the node stops.
func TestSnapshotsStayOutOfTheDiskReserve(t *testing.T) {
	const reserve, shards = 256 << 10, 8
	for spare, wantAll := range map[int64]bool{256 << 10: false, 64 << 20: true} {
		synctest.Test(t, func(t *testing.T) {
			fs := memfs.New(nil)
			l := hosttest.Log(func(l *control.Log) { l.Shards, l.Keep, l.MaxKeys = shards, control.KeepNewest, 1000 })
			r := hosttest.Start(t, fs, hosttest.NewPlane(l), func(c *host.Config) { c.Reserve = reserve })
			for i := range uint32(shards) {
				h := &hosttest.Holder{T: t, Shard: r.Shard(l.ID, i), Answers: hosttest.NewAnswers()}
				h.Keys()
				var records []batch.Record
				for key := range 600 {
					records = append(records, batch.Record{Key: fmt.Appendf(nil, "%-500d", key), Value: []byte("v"), Timestamp: 1})
				}
				if _, err := hosttest.Ask(t, h.Shard, h.Answers, hosttest.RequestOf(t, h.Answers, 1, records...)); err != nil {
					t.Fatal(err)
				}
			}
			fs.SetCapacity(fs.Used() + reserve + spare) // a snapshot takes 300 KiB
			r.Stop()
			if free, _ := fs.Free("/data"); free < reserve {
				t.Errorf("the snapshots have left %d bytes of a reserve of %d", free, reserve)
			}
			for i := range uint32(shards) {
				_, err := fs.Stat(path.Join(r.Dir.ShardDir(l.ID, i), keyindex.FileName))
				if (err == nil) != wantAll {
					t.Errorf("with %d spare bytes, the snapshot of shard %d: %v", spare, i, err)
				}
			}
		})
	}
}
