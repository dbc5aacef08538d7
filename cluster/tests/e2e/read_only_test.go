// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

func setReadOnly(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	await.Poll{}.NoError(t, "the order", func() error {
		_, err := c.Control().SetReadOnly(within(t), "b.example")
		return err
	})
}

func awaitReadOnly(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	if _, err := c.Control().AwaitReadOnly(within(t)); err != nil {
		t.Fatal(err)
	}
}

func expectReadOnly(t *testing.T, p *client.Publisher) {
	t.Helper()
	if _, err := p.Publish(within(t), record("", "refused")); !errors.Is(err, client.ErrReadOnly) {
		t.Fatalf("got %v, want read_only", err)
	}
}

func liftReadOnly(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	if err := c.Control().LiftReadOnly(within(t)); err != nil {
		t.Fatal(err)
	}
}

func TestReadOnlyAwaitsACutOffLeaderAndOutlastsTheControlPlane(t *testing.T) {
	c := cluster.Start(t, cluster.Config{RebalanceAfter: "off"})
	c.Create(control.PresetStream, control.LogSpec{Name: "s"})
	setReadOnly(t, c)
	awaitReadOnly(t, c)
	liftReadOnly(t, c)
	conn, leader := c.Connect(), c.Leader("s", 0)
	p := conn.Publisher("s")
	await.Poll{}.NoError(t, "a write", func() error {
		_, err := p.Publish(within(t), record("", "before"))
		return err
	})

	c.Partition("cp1", leader)
	await.True(t, "the leader's heartbeats to end", func() bool {
		nodes, _ := c.Control().Nodes(within(t))
		return slices.ContainsFunc(nodes, func(n control.NodeDocument) bool { return n.Name == leader && n.State == control.NodeDown })
	})
	setReadOnly(t, c)
	await.True(t, "only the leader to be pending", func() bool {
		s, _ := c.Control().ReadOnly(within(t))
		return !s.Complete && len(s.Pending) == 1 && strings.HasPrefix(s.Pending[0], leader)
	})
	c.Heal()
	awaitReadOnly(t, c)
	expectReadOnly(t, p)

	c.Kill("cp1", "b1", "b2", "b3")
	c.Start(slices.DeleteFunc(c.Brokers(), func(b string) bool { return b == leader })...)
	expectReadOnly(t, p)
	if got := values(readAll(t, conn, "s")); !slices.Equal(got, []string{"before"}) {
		t.Errorf("the stream holds %q", got)
	}
}

func TestReadOnlyJoinedNodesHoldExactlyTheAcknowledgedWrites(t *testing.T) {
	c := cluster.Start(t, cluster.Config{Store: local.Joined})
	c.Create(control.PresetStream, control.LogSpec{Name: "s", Shards: new(4)})
	const writers = 8
	ctx, conn := within(t), c.Connect()
	var acked atomic.Int64
	ended := make(chan error, writers)
	for i := range writers {
		p := conn.Publisher("s")
		go func() {
			for {
				if _, err := p.Publish(ctx, record(strconv.Itoa(i), "v")); err != nil {
					ended <- err
					return
				}
				acked.Add(1)
			}
		}()
	}
	await.True(t, "some writes", func() bool { return acked.Load() > 100 })
	setReadOnly(t, c)
	awaitReadOnly(t, c)
	stored := len(readAll(t, conn, "s"))
	for range writers {
		if err := <-ended; !errors.Is(err, client.ErrReadOnly) {
			t.Errorf("a writer ended with %v", err)
		}
	}
	if int64(stored) != acked.Load() {
		t.Errorf("the stream holds %d records, and %d were acknowledged", stored, acked.Load())
	}
}
