// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
)

const testLog = "default/default/events"

// publishRows publishes n rows of the given size as a new relay does. Each call uses the same dedup ids.
func publishRows(ctx context.Context, t *testing.T, c *client.Client, n, size int) (stored int) {
	t.Helper()
	r := &round{slots: newSlots(), log: testLog, client: c, publisher: newPublisher(c, testLog)}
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
	b.AddLog(testLog, shards)
	c, err := client.Connect(await.Within(t), b.Address(), client.WithCA(b.CA), client.WithToken("secret"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return b, c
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

func TestRepeatedRowsAreSentOnce(t *testing.T) {
	b, c := newBroker(t, 1)
	first := publishRows(t.Context(), t, c, 100, 10)
	second := publishRows(t.Context(), t, c, 100, 10)
	if sent := len(b.Publishes()); second == 0 || sent != first+second {
		t.Errorf("%d publishes were sent for %d rows and %d repetitions", sent, first, second)
	}
}

func TestRoundSendsLittleUntilItIsAcknowledged(t *testing.T) {
	const size = 64 << 10
	b, c := newBroker(t, 1)
	silenceFirstShard(t, b)
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	publishRows(ctx, t, c, 20, size)
	if sent := len(b.Publishes()) * size; sent > 128<<10 {
		t.Errorf("%d bytes were sent without an acknowledgement", sent)
	}
}

func TestBacklogIsNotLimitedToOnePublishersWindow(t *testing.T) {
	b, c := newBroker(t, 1)
	silenceFirstShard(t, b)
	await.True(t, "a round with more than twice four rows in flight", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		before := len(b.Publishes())
		publishRows(ctx, t, c, 8*rowsPerPublisher, 10)
		return len(b.Publishes())-before > 8
	})
}

func TestBacklogIsPublishedIfExtraPublishersCannotFindTheLog(t *testing.T) {
	b, c := newBroker(t, 1)
	var found atomic.Bool
	b.Script(func(s *fakebroker.Script) {
		s.Lookup = func(string) error {
			if found.Swap(true) {
				return code.New(code.BadRequest, "refused") // as a publish's error, it would reject the row
			}
			return nil
		}
	})
	const rows = 2 * rowsPerPublisher
	if stored := publishRows(t.Context(), t, c, rows, 10); stored != rows {
		t.Errorf("%d of %d rows were stored", stored, rows)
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
			sent += int(p.Shard)
		}
		return sent == want
	})
}
