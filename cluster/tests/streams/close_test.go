// SPDX-License-Identifier: Apache-2.0

package streams_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/control"
)

// countRecords reads a stream to its end.
func countRecords(t *testing.T, c *client.Client, stream string, opts ...client.SubscribeOption) (n int) {
	t.Helper()
	s, err := c.Subscribe(within(t), stream, append(opts, client.FromEarliest(), client.UntilMark())...)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for _, err := range s.Records(within(t)) {
		if err != nil {
			t.Fatal(err)
		}
		n++
	}
	return n
}

func TestCloseStoresAsynchronousPublishes(t *testing.T) {
	scenario.Run(t, testCloseStoresAsynchronousPublishes)
}

func testCloseStoresAsynchronousPublishes(t *testing.T) {
	const records = 10_000
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "s", Shards: new(3)})
	c := n.Connect()
	p := c.Publisher("s")
	for range records {
		p.PublishAsync(t.Context(), client.Record{Value: []byte("v")})
	}
	c.Close()
	if got := countRecords(t, n.Connect(), "s"); got != records {
		t.Errorf("%d records are stored, want %d", got, records)
	}
}

// A relay reads one stream and publishes to another, whose broker refuses the records.
func TestCloseLogsLostRecordsAndCommitsNoCursor(t *testing.T) {
	scenario.Run(t, testCloseLogsLostRecordsAndCommitsNoCursor)
}

func testCloseLogsLostRecordsAndCommitsNoCursor(t *testing.T) {
	const records = 5
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "in"})
	create(t, n, control.StreamSpec{Name: "out"})
	source := n.Connect().Publisher("in")
	for range records {
		if _, err := source.Publish(within(t), client.Record{Key: []byte("k"), Value: []byte("v")}); err != nil {
			t.Fatal(err)
		}
	}

	var log bytes.Buffer
	c := n.Connect(client.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
	s, err := c.Subscribe(within(t), "in", client.Durable("relay"), client.FromEarliest(), client.UntilMark())
	if err != nil {
		t.Fatal(err)
	}
	var read []client.Record
	for r, err := range s.Records(within(t)) {
		if err != nil {
			t.Fatal(err)
		}
		read = append(read, r)
	}
	out := c.Publisher("out")
	for _, r := range read {
		out.PublishAsync(t.Context(), client.Record{Key: r.Key, Value: r.Value}, client.IfVersion(7))
	}
	c.Close()
	if text := log.String(); !strings.Contains(text, "level=ERROR") || !strings.Contains(text, "log=out records=5") {
		t.Errorf("the log does not report the lost records: %s", text)
	}
	if got := countRecords(t, n.Connect(), "in", client.Durable("relay")); got != records {
		t.Errorf("the relay resumes with %d records, want %d", got, records)
	}
}

func TestCloseReturnsIfNoBrokerStoresTheRecords(t *testing.T) {
	scenario.Run(t, testCloseReturnsIfNoBrokerStoresTheRecords)
}

func testCloseReturnsIfNoBrokerStoresTheRecords(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "s"})
	var log bytes.Buffer
	// Only Close's own limit can end the wait for the record.
	c := n.Connect(client.WithLogger(slog.New(slog.NewTextHandler(&log, nil))), client.WithDeliveryTimeout(client.MaxDeliveryTimeout))
	p := c.Publisher("s")
	if _, err := p.Publish(within(t), client.Record{Value: []byte("stored")}); err != nil {
		t.Fatal(err)
	}
	n.Stop()
	pending := p.PublishAsync(t.Context(), client.Record{Value: []byte("lost")})
	c.Close()
	if _, err := pending.Wait(within(t)); !errors.Is(err, client.ErrClosed) {
		t.Errorf("the record's result is %v, want ErrClosed", err)
	}
	if text := log.String(); !strings.Contains(text, "log=s records=1") {
		t.Errorf("the log does not report the lost record: %s", text)
	}
}

func TestFlushReportsARecordThatWasRefusedAtOnce(t *testing.T) {
	scenario.Run(t, testFlushReportsARecordThatWasRefusedAtOnce)
}

func testFlushReportsARecordThatWasRefusedAtOnce(t *testing.T) {
	n, ctx := margaytest.Start(t), within(t)
	var log bytes.Buffer
	c := n.Connect(client.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
	p := c.Publisher("missing")
	p.PublishAsync(ctx, client.Record{})
	if err := p.Flush(ctx); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("Flush = %v, want ErrNotFound", err)
	}
	k := c.Cache("missing")
	k.PutAsync(ctx, "", nil)
	if err := k.Flush(ctx); !errors.Is(err, client.ErrBadRequest) {
		t.Errorf("the cache's Flush = %v, want ErrBadRequest", err)
	}
	if _, err := p.PublishAsync(ctx, client.Record{}).Wait(ctx); err == nil || p.Flush(ctx) != nil {
		t.Errorf("the future has returned %v, and Flush must not report that again", err)
	}
	for range 3 {
		p.PublishAsync(ctx, client.Record{})
	}
	c.Close()
	if text := log.String(); !strings.Contains(text, "log=missing records=3") {
		t.Errorf("the log does not report the lost records: %s", text)
	}
}

// A relay ignores its futures. However it commits, its cursor passes only the inputs of stored records.
func TestAutomaticCommitWaitsForAsynchronousPublishes(t *testing.T) {
	const records = 5
	endings := map[string]func(*client.Client, *client.Subscription){
		"periodic commit":    func(*client.Client, *client.Subscription) { time.Sleep(3 * time.Second) },
		"Subscription.Close": func(_ *client.Client, s *client.Subscription) { s.Close() },
		"Drain":              func(c *client.Client, _ *client.Subscription) { _ = c.Drain(context.Background()) },
	}
	for name, end := range endings {
		for target, wantLeft := range map[string]int{"out": 0, "missing": records} {
			t.Run(name+"/"+target, func(t *testing.T) {
				scenario.Run(t, func(t *testing.T) {
					n, ctx := margaytest.Start(t), within(t)
					create(t, n, control.StreamSpec{Name: "in"})
					create(t, n, control.StreamSpec{Name: "out"})
					fill(t, n.Connect(), "in", 0, records)
					c := n.Connect(client.WithLogger(slog.New(slog.DiscardHandler)))
					s := subscribe(t, c, "in", client.Durable("relay"), client.UntilMark())
					out := c.Publisher(target)
					for r, err := range s.Records(ctx) {
						if err != nil {
							t.Fatal(err)
						}
						out.PublishAsync(ctx, client.Record{Value: r.Value})
					}
					end(c, s)
					if got := countRecords(t, n.Connect(), "in", client.Durable("relay")); got != wantLeft {
						t.Errorf("the relay resumes with %d records, want %d", got, wantLeft)
					}
				})
			})
		}
	}
}
