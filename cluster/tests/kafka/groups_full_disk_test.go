// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/node"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/memfs"
)

func TestFirstGroupDrainsABacklogOnAFullDiskAndLeavesSomeReserve(t *testing.T) {
	simulate(t, testFirstGroupDrainsABacklogOnAFullDiskAndLeavesSomeReserve)
}

func testFirstGroupDrainsABacklogOnAFullDiskAndLeavesSomeReserve(t *testing.T) {
	const reserve = 1 << 20
	disk := memfs.New(rand.New(rand.NewPCG(1, 1)))
	s := startNode(t, local.KafkaDev, func(c *node.Config) {
		must(t, disk.MkdirAll(c.Dir))
		c.FS, c.Reserve = disk, reserve
	})
	s.createTopic("t", 1)
	disk.SetCapacity(disk.Used() + 4*reserve)
	c, stored := s.dial(), 0
	for c.produce("t", batchOf(noProducer, strings.Repeat("x", 32<<10))).ErrorCode == 0 {
		stored++
	}
	readAsFranzGroup(t, s, "t", stored)
	g := s.group("t")
	g.expectOffsets(fmt.Sprint("t/0:", stored))
	expectCode(t, "produce", c.produce("t", batchOf(noProducer, "x")).ErrorCode, kerr.KafkaStorageError)

	commit := g.commitRequest("t", 0, 1)
	commit.Topics[0].Partitions[0].Metadata = new(strings.Repeat("x", 4096))
	for range reserve / 4096 {
		c.call(8, commit)
	}
	if free, err := disk.Free(s.node.Dir()); err != nil || free < reserve/8 {
		t.Errorf("commits have left %d bytes of the reserve: %v", free, err)
	}
}

func TestFirstGroupJoinsWhileTheDisksOfAllBrokersAreFull(t *testing.T) {
	t.Parallel()
	free, err := vfs.OS().Free(t.TempDir())
	must(t, err)
	// Free space is between the floors of leaders and of ordinary followers, and may vary by a fifth.
	c := cluster.Start(t, cluster.Config{Kafka: local.KafkaDev, Settings: []string{fmt.Sprint("storage.disk_reserve=", free/4096*11, "KiB")}})
	s := &server{tb: t, seeds: c.KafkaBrokers(), context: c.Context(), control: c.Control(), connect: c.Connect}
	g := s.group("g")
	g.join("t")
	expectCode(t, "heartbeat", ask[*kmsg.HeartbeatResponse](g, g.heartbeatRequest()).ErrorCode, nil)
}
