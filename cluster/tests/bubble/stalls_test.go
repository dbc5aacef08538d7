// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

// startSmallSegments returns a cluster whose log keeps rolling and deleting segments, and a function that
// publishes a record and returns how long that took.
func startSmallSegments(t *testing.T, b *Bubble) (x *brokers, write func() time.Duration) {
	x = startBrokers(t, b)
	x.create(control.PresetStream, control.LogSpec{SegmentBytes: new(int64(4 << 10)), MaxBytes: new(int64(16 << 10))})
	p := x.Connect().Publisher("s")
	write = func() time.Duration {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		must(p.Publish(ctx, client.Record{Value: make([]byte, 1<<10)}))(t)
		return time.Since(began)
	}
	for range 30 {
		write()
	}
	return x, write
}

func (x *brokers) verdict() string { return must(x.api.Status(x.t.Context()))(x.t).Verdict }

// hang blocks the matching calls until the returned function is called, or the test ends.
func (n *Node) hang(t *testing.T, rule *faultfs.Rule) (resume func()) {
	ctx, resume := context.WithCancel(t.Context())
	rule.Hook = func(faultfs.Call) { <-ctx.Done() }
	n.Faults().Add(rule)
	return resume
}

func TestLeaderWhoseFileOperationHangsIsReplaced(t *testing.T) {
	isSegment := func(name string) bool { return strings.HasSuffix(name, segment.Suffix) }
	for _, op := range []faultfs.Op{faultfs.Remove, faultfs.Create, faultfs.Sync} {
		t.Run(string(op), func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x, write := startSmallSegments(t, b)
				before := x.shard()
				resume := x.leader().hang(t, &faultfs.Rule{Ops: []faultfs.Op{op}, Path: isSegment})
				for range 30 {
					if took := write(); took > 10*time.Second {
						t.Errorf("a write took %v", took)
					}
				}
				time.Sleep(3 * time.Second) // for the heartbeats
				if s := x.shard(); s.Leader == before.Leader || x.verdict() == "healthy" {
					t.Errorf("the cluster is %s, and the shard is %+v", x.verdict(), s)
				}
				resume()
				waitUntil(t, "the cluster is healthy", func() bool { return x.verdict() == "healthy" })
			})
		})
	}
}

func TestLeaderWhoseDiskKeepsStallingIsReplaced(t *testing.T) {
	for name, pause := range map[string]time.Duration{"always": 0, "every 12 s": 8 * time.Second} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x, write := startSmallSegments(t, b)
				const stall = 4 * time.Second
				before, slow, began := x.shard(), x.leader(), time.Now()
				slow.Faults().Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Hook: func(faultfs.Call) {
					time.Sleep(stall - time.Since(began)%(stall+pause))
				}})
				defer slow.Faults().Clear()
				for time.Since(began) < 2*stall+pause+4*time.Second {
					write()
					time.Sleep(250 * time.Millisecond)
				}
				after := x.shard()
				if after.Leader == before.Leader {
					t.Fatalf("%s still leads", before.Leader)
				}
				for range 12 { // longer than a rebalance waits, and mostly idle
					if took := write(); took > time.Second || x.verdict() == "healthy" {
						t.Fatalf("a write took %v, and the cluster is %s", took, x.verdict())
					}
					time.Sleep(5 * time.Second)
				}
				if s := x.shard(); s.Generation != after.Generation {
					t.Errorf("the lead moved again: %+v", s)
				}
			})
		})
	}
}

func TestBusyDisksCauseNoElection(t *testing.T) {
	began := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) // as in every bubble
	for name, tc := range map[string]struct {
		op    faultfs.Op
		delay func() time.Duration
	}{
		"slow flushes": {faultfs.Sync, func() time.Duration { return 500*time.Millisecond + rand.N(time.Second) }},
		// The followers get no work while the leader's write is blocked.
		"shared disk freezes": {faultfs.WriteAt, func() time.Duration { return 7*time.Second - time.Since(began)%(20*time.Second) }},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x, write := startSmallSegments(t, b)
				before := x.shard()
				for _, n := range x.nodes {
					n.Faults().Add(&faultfs.Rule{Ops: []faultfs.Op{tc.op}, Hook: func(faultfs.Call) { time.Sleep(tc.delay()) }})
					defer n.Faults().Clear()
				}
				var longest time.Duration
				for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(250 * time.Millisecond) {
					longest = max(longest, write())
				}
				if s := x.shard(); s.Generation != before.Generation || longest < 2*time.Second {
					t.Errorf("the longest write took %v, and generation %d became %d", longest, before.Generation, s.Generation)
				}
			})
		})
	}
}
