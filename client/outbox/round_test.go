// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
	"margay.dev/wire"
	"margay.dev/wire/await"
)

const testLog = "default/default/events"

// publishRows publishes n rows of the given size as a new relay does. Each call uses the same dedup ids.
func publishRows(ctx context.Context, t *testing.T, c *client.Client, n, size int) (stored int) {
	t.Helper()
	r := &round{slots: newSlots(), log: testLog, publisher: newPublisher(c, testLog)}
	var rows []*row
	for i := range n {
		rec := client.Record{Value: make([]byte, size), DedupID: fmt.Sprint(i)}
		rows = append(rows, &row{shard: r.shardOf(ctx, []byte(rec.DedupID)), size: size, record: rec})
	}
	r.publish(ctx, rows)
	for _, row := range rows {
		if row.state == acknowledged {
			stored++
		}
	}
	return stored
}

func newBroker(t *testing.T, shards int) (*fakebroker.Broker, *client.Client) {
	t.Helper()
	b := fakebroker.New(t)
	return b, connect(t, b, shards)
}

func connect(t *testing.T, b *fakebroker.Broker, shards int) *client.Client {
	t.Helper()
	b.AddLog(testLog, shards)
	c, err := client.Connect(await.Within(t), b.Address(), client.WithCA(b.CA), client.WithToken("secret"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// silenceFirstShard makes shard 0 withhold its responses.
func silenceFirstShard(t *testing.T, b *fakebroker.Broker) {
	b.Script(func(s *fakebroker.Script) {
		s.Publish = func(p fakebroker.Publish) (v fakebroker.Verdict) {
			if p.Shard == 0 {
				v.Hold = t.Context().Done()
			}
			return v
		}
	})
}

func TestRoundSendsLittleUntilItIsAcknowledged(t *testing.T) {
	const size = 64 << 10
	b, c := newBroker(t, 1)
	silenceFirstShard(t, b)
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	publishRows(ctx, t, c, 20, size)
	sent := 0
	for _, p := range b.Publishes() {
		sent += p.Count * size
	}
	if sent > 128<<10 {
		t.Errorf("%d bytes were sent without an acknowledgement", sent)
	}
}

func TestBacklogSharesBatches(t *testing.T) {
	b, c := newBroker(t, 1)
	silenceFirstShard(t, b)
	const rows = 200
	ctx, cancel := context.WithCancel(t.Context())
	var round sync.WaitGroup
	defer round.Wait()
	defer cancel()
	round.Go(func() { publishRows(ctx, t, c, rows, 10) })
	await.True(t, "a batch of several rows", func() bool {
		return slices.ContainsFunc(b.Publishes(), func(p fakebroker.Publish) bool { return p.Count > 1 })
	})
}

func TestBacklogIsPublishedUnderFormatVersion9(t *testing.T) {
	b := fakebroker.New(t)
	b.Lack(wire.FeatureIndependent)
	c := connect(t, b, 1)
	for range 2 { // the second round repeats the rows
		if stored := publishRows(t.Context(), t, c, 50, 10); stored == 0 {
			t.Error("no row was acknowledged")
		}
	}
	if slices.ContainsFunc(b.Publishes(), func(p fakebroker.Publish) bool { return p.Count > 1 }) {
		t.Error("rows have shared a batch")
	}
}

func TestSilentShardDoesNotTakeTheWindowOfAnother(t *testing.T) {
	b, c := newBroker(t, 2)
	silenceFirstShard(t, b)
	const rows = 20
	want := 0
	for i := range rows {
		shard, err := c.Publisher(testLog).ShardOf(t.Context(), client.Record{DedupID: fmt.Sprint(i)})
		if err != nil {
			t.Fatal(err)
		}
		want += int(shard)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		publishRows(ctx, t, c, rows, 32<<10)
	}()
	defer func() {
		cancel()
		<-done
	}()
	await.True(t, "all rows of shard 1", func() bool {
		sent := 0
		for _, p := range b.Publishes() {
			sent += int(p.Shard) * p.Count
		}
		return sent == want
	})
}
