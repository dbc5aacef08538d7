// SPDX-License-Identifier: Apache-2.0

package compaction

import (
	"log/slog"
	"math"
	"testing"
	"time"

	"margay.dev/broker/internal/disk/diskspace"
	"margay.dev/broker/internal/reading/hot"
	"margay.dev/broker/shard"
)

// broker is a budget with a disk that has no reserve.
type broker struct {
	budget Budget
	space  *diskspace.Space
	free   uint64
	now    time.Time
}

func newBroker(free uint64) *broker {
	b := &broker{free: free, now: time.Unix(1e9, 0)}
	b.space = diskspace.New(diskspace.Config{Disk: b, Clock: b.clock, Logger: slog.New(slog.DiscardHandler)})
	b.space.Measure()
	return b
}

func (b *broker) Free(string) (uint64, error) { return b.free, nil }
func (b *broker) clock() time.Time            { return b.now }

func (b *broker) shard() *Reservation {
	return &Reservation{Budget: &b.budget, Space: b.space, Memory: hot.NewKeyMemory(1000), Clock: b.clock, Copies: 1, FollowerSpare: math.MaxInt64}
}

func TestCompactionsBySizeRunOneAtATimeOnAFullDisk(t *testing.T) {
	b, need := newBroker(0), shard.Need{Disk: 100, BySize: true}
	first, second := b.shard(), b.shard()
	if !first.Reserve(need) || second.Reserve(need) || !second.Denied() {
		t.Fatal("not only the first shard got a turn")
	}
	first.Release()
	if !second.Reserve(need) {
		t.Error("the second shard got no turn after the first")
	}
}

func TestShardThatDoesNotAdvanceStopsNoOtherForLong(t *testing.T) {
	b, need := newBroker(0), shard.Need{Disk: 100, BySize: true}
	first := b.shard()
	first.Reserve(need)
	b.now = b.now.Add(stallLimit)
	first.wrote(1)
	b.now = b.now.Add(stallLimit)
	if b.shard().Reserve(need) {
		t.Fatal("a second shard got a turn while the first advances")
	}
	b.now = b.now.Add(time.Second)
	if !b.shard().Reserve(need) {
		t.Error("a second shard got no turn")
	}
}

func TestErasuresRunConcurrentlyWithinTheirLimit(t *testing.T) {
	b := newBroker(1 << 40)
	var running []*Reservation
	for r := b.shard(); len(running) <= maxErasures && r.Reserve(shard.Need{Disk: 100}); r = b.shard() {
		running = append(running, r)
	}
	if len(running) != maxErasures {
		t.Errorf("%d erasures run, want %d", len(running), maxErasures)
	}
	for _, r := range running {
		r.wrote(30)
		r.Release()
	}
	if spare := b.space.Spare(); spare != 1<<40 {
		t.Errorf("%d bytes are still promised", 1<<40-spare)
	}
}
