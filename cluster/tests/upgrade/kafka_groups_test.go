// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// findCoordinator sends version 0 of FindCoordinator and returns the error code.
func findCoordinator(t *testing.T, address string, group byte) uint16 {
	t.Helper()
	ctx := within(t)
	c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	must(t, err)
	defer func() { _ = c.Close() }()
	deadline, _ := ctx.Deadline()
	must(t, c.SetDeadline(deadline))
	_, err = c.Write([]byte{0, 0, 0, 13, 0, 10, 0, 0, 0, 0, 0, 1, 0, 0, 0, 1, group})
	must(t, err)
	var response [10]byte // size, correlation id and error code
	_, err = io.ReadFull(c, response[:])
	must(t, err)
	return binary.BigEndian.Uint16(response[8:])
}

func TestReleasedBinaryToleratesTheCacheOfKafkaGroups(t *testing.T) {
	needReleasedCluster(t)
	if releasedHasKafka(t) {
		t.Skip("the release has Kafka groups itself")
	}
	const coordinatorNotAvailable = 15
	in, current := install(t, "cp1"), process.Binary(t)
	in.use("b1", current)
	in.use("b2", current)
	in.script("b3", fmt.Sprintf(`args="$*"; exec %q ${args%%%% --set kafka.listen=*}`, *released)) // without the Kafka flags
	c := cluster.Start(t, cluster.Config{Binary: in.launcher, Kafka: local.KafkaDev})
	replace := func(name, binary string) {
		in.use(name, binary)
		c.Stop(name)
		c.Start(name)
	}
	b1 := c.KafkaBrokers()[0]
	if got := findCoordinator(t, b1, 'a'); got != coordinatorNotAvailable {
		t.Fatalf("with the released control plane: error %d", got)
	}
	replace("cp1", current)
	name := strings.Split(control.KafkaGroupsLog, "/")
	replicated := func() bool {
		findCoordinator(t, b1, 'a')
		shards, err := c.Control().Shards(within(t), name[0], name[1], name[2])
		return err == nil && !slices.ContainsFunc(shards, func(s control.ShardDocument) bool { return !local.Online(s) || len(s.Replicas) != 3 })
	}
	await.True(t, "the released broker to hold its copies", replicated)

	replace("cp1", *released)
	c.Create(control.PresetStream, control.LogSpec{Name: "later"})
	for _, name := range []string{"cp1", "b1", "b2", "b3"} { // the released control plane drops Kafka addresses
		replace(name, current)
	}
	for group := byte('a'); group <= 'z'; group++ {
		await.True(t, "every group to have a coordinator", func() bool { return findCoordinator(t, b1, group) == 0 })
	}
	await.True(t, "the cache to be intact", replicated)
}
