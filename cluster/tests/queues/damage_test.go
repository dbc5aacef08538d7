// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/trio"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// damagedQueue returns a queue of 20 messages with a flipped bit at a position of its second segment.
func damagedQueue(t *testing.T, position int) *world {
	t.Helper()
	trio.Skip(t, "an intact replica serves the shard")
	n := margaytest.Start(t)
	hostileQueue(t, n, control.QueueSpec{Name: "q", SegmentBytes: new(int64(64 << 10))})
	w := &world{t: t, q: n.Connect().Queue("q")}
	w.must(w.q.Group("g").Ensure(t.Context(), client.GroupConfig{AckWait: time.Hour}))
	for i := range 20 {
		w.push(fmt.Sprintf("%10000d", i))
	}
	n.Stop()
	segments, _ := filepath.Glob(filepath.Join(n.Dir(), "shards", "*", "*", "*.seg"))
	data, err := os.ReadFile(segments[1])
	w.must(err)
	data[position] ^= 1
	w.must(os.WriteFile(segments[1], data, 0o600))
	n.StartAgain()
	w.q = n.Connect().Queue("q")
	return w
}

func TestDamageIsReportedToConsumerWithUnsettledMessages(t *testing.T) {
	w := damagedQueue(t, 30_000)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	g, err := w.q.Consume(ctx, "g")
	w.must(err)
	defer g.Close()
	var held []*client.Message
	for m, err := range g.Messages(ctx) {
		if err == nil {
			held = append(held, m)
		} else if !errors.Is(err, code.Quarantined) || len(held) < 6 {
			t.Fatalf("after %d messages: %v; want the first segment's and then quarantined", len(held), err)
		}
	}
	for _, m := range held {
		w.must(m.Ack(ctx))
	}
}

func TestConsumeOfAClosedShardFailsBeforeItsDeadline(t *testing.T) {
	w := damagedQueue(t, 20) // in the header, so the shard does not open
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if _, err := w.q.Consume(ctx, "g"); !errors.Is(err, code.Quarantined) || ctx.Err() != nil {
		t.Errorf("got %v, want quarantined before the deadline", err)
	}
}
