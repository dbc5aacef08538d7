// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"bytes"
	"errors"
	"log/slog"
	"path"
	"testing"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

var members = &brokerapi.Replication{Members: []string{"a", "b", "c"}}

// cluster is three brokers, each with a closed log of a sealed and an active segment.
type cluster struct {
	now     time.Duration
	brokers map[string]*broker
	queue   []func() // messages in flight
}

// broker implements [Log], [Peers] and [Space].
type broker struct {
	*Repairer
	cluster      *cluster
	disk         *memfs.FS
	damaged      string
	silent, full bool
}

const (
	logDir = "/data/shards/log/0"
	step   = 100 * time.Millisecond
)

var sealed = path.Join(logDir, segment.Name(0))

// newCluster returns a cluster in which the sealed segment of "a" is damaged.
func newCluster(t *testing.T) (c *cluster, a *broker) {
	t.Helper()
	c = &cluster{now: time.Hour, brokers: map[string]*broker{}}
	for _, name := range members.Members {
		b := &broker{cluster: c, disk: memfs.New(nil)}
		opts := storage.Options{FS: b.disk, Dir: logDir, ID: batch.LogID{1}, Logger: slog.New(slog.DiscardHandler)}
		log, err := storage.Create(opts)
		for seq := uint64(0); seq < 4 && err == nil; seq++ {
			next := batch.BuildControl(batch.LogStart{})
			if seq%2 == 0 {
				next = batch.BuildCheckpoint()[0]
			}
			next.Assign(batch.Assigned{Sequence: seq, Generation: 1, AppendTime: 1})
			err = log.Append(next)
		}
		if err = errors.Join(err, log.Close()); err != nil {
			t.Fatal(err)
		}
		b.Repairer = New(Config{
			Node: name, Options: opts, PieceBytes: 1, Log: b, Peers: b, Space: b,
			Boot: func() time.Duration { return c.now }, Installed: func() {},
		})
		c.brokers[name] = b
	}
	a = c.brokers["a"]
	if err := vfs.WriteFile(a.disk, sealed, []byte("damage")); err != nil {
		t.Fatal(err)
	}
	a.damaged = sealed
	return c, a
}

func (c *cluster) run(d time.Duration) {
	a := c.brokers["a"]
	for end := c.now + d; c.now < end; c.now += step {
		a.Advance(a.damaged, members)
		for ; len(c.queue) > 0; c.queue = c.queue[1:] {
			c.queue[0]()
		}
	}
}

func (*broker) Opened() storage.Log    { return nil }
func (*broker) Flawed() bool           { return false }
func (*broker) ReadFailed(error)       {}
func (b *broker) Repaired(string)      { b.damaged = "" }
func (*broker) Connected(string) bool  { return true }
func (*broker) Pace(int) time.Duration { return 0 }
func (b *broker) Exhausted() bool      { return b.full }
func (*broker) Wrote(int64)            {}

func (*broker) Supplying(string, control.ShardRef) bool { return false }

func (b *broker) Send(node string, m *replica.Message) {
	c := b.cluster
	if to := c.brokers[node]; !to.silent {
		c.queue = append(c.queue, func() { to.Receive(c.now, b.cfg.Node, m) })
	}
}

func (c *cluster) wantRepaired(t *testing.T) {
	t.Helper()
	a := c.brokers["a"]
	got, _ := vfs.ReadFile(a.disk, sealed, 1<<20)
	want, _ := vfs.ReadFile(c.brokers["b"].disk, sealed, 1<<20)
	if a.damaged != "" || a.Stalled() || !bytes.Equal(got, want) {
		t.Fatalf("the segment has %d bytes, want %d; stalled: %t", len(got), len(want), a.Stalled())
	}
}

func TestSilentPeerIsPassedOver(t *testing.T) {
	c, a := newCluster(t)
	c.brokers["b"].silent = true
	c.run(fetchTimeout)
	if a.damaged == "" || !a.Awaited(members) {
		t.Fatal("the repair does not wait for the first peer")
	}
	c.run(time.Second)
	c.wantRepaired(t)
}

func TestRepairOnAFullDiskStallsAndResumes(t *testing.T) {
	c, a := newCluster(t)
	a.full = true
	c.run(time.Second)
	if !a.Stalled() || a.Awaited(members) {
		t.Fatal("the copy cannot be replaced")
	}
	a.full = false
	c.run(patience)
	c.wantRepaired(t)
}

func TestDamageThatKeepsReturningStallsTheRepair(t *testing.T) {
	c, a := newCluster(t)
	for range maxRepeats {
		c.run(time.Second)
		c.wantRepaired(t)
		a.damaged = sealed
	}
	c.run(time.Second)
	if !a.Stalled() {
		t.Fatal("the segment is repaired without end")
	}
}
