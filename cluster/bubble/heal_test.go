// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"testing"

	"margay.dev/client"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

func TestWipedBrokerHealsWhileWritesExceedTheCopyRate(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		for _, n := range x.nodes {
			n.Stop()
			n.cfg.Cluster.CopyRate = 64 << 10
			n.Boot()
		}
		x.create(control.PresetStream, control.LogSpec{MaxBytes: new(int64(2 << 20)), SegmentBytes: new(int64(1 << 20))})
		p := x.Connect().Publisher("s")
		write := func() { must(p.Publish(t.Context(), client.Record{Value: make([]byte, 64<<10)}))(t) }
		for range 48 {
			write()
		}
		wiped := x.nodes["b1"]
		if wiped == x.leader() {
			wiped = x.nodes["b2"]
		}
		wiped.Stop()
		wiped.disk = memfs.New(b.Rand("new disk"))
		wiped.Boot()
		waitUntil(t, "the copy is lost", func() bool { return len(x.shard().Replicas) < 3 })
		waitUntil(t, "the copy is rebuilt", func() bool {
			write() // ten times the copy rate
			return x.shard().State == control.ShardOnline
		})
	})
}
