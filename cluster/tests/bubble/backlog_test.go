// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// fill publishes n records of the given size to the stream s.
func fill(t *testing.T, c *client.Client, n, size int) {
	t.Helper()
	p := c.Publisher("s")
	value := make([]byte, size)
	for range n {
		publish(t, p, client.Record{Value: value})
	}
}

// The guide's loop, on a backlog of more than 32 MiB.
func TestCommitDoesNotWaitForTheBacklog(t *testing.T) {
	for _, transport := range []string{"tls", "quic"} {
		t.Run(transport, func(t *testing.T) {
			if testing.Short() && transport == "quic" {
				t.Skip("skipped with -short")
			}
			Run(t, 1, func(t *testing.T, b *Bubble) {
				n := b.Start()
				if transport == "tls" {
					n.OverTLS()
				}
				n.Create(control.StreamSpec{Name: "s"})
				c := n.Connect()
				const records, flush = 400, 10 * time.Millisecond
				fill(t, c, records, 128<<10)
				slowFlushes(n, flush)
				s := must(c.Subscribe(t.Context(), "s", client.Durable("d"), client.ManualCommit(), client.FromEarliest()))(t)
				for i := range uint64(records) {
					if rec := must(firstRecord(soon(t), s))(t); rec.Offset != i {
						t.Fatalf("got offset %d, want %d", rec.Offset, i)
					}
					start := time.Now()
					if err := s.Commit(soon(t)); err != nil || time.Since(start) > 10*flush {
						t.Fatalf("commit %d = %v after %v", i, err, time.Since(start))
					}
				}
			})
		})
	}
}

// R14: the replaced reader gets none of its buffered records, even if it has received all that it asked for.
func TestTakeoverIsReportedBeforeBufferedRecords(t *testing.T) {
	for name, option := range map[string]client.SubscribeOption{
		"full buffer":  client.ReceiveBuffer(1),
		"all buffered": client.ManualCommit(),
		"until mark":   client.UntilMark(),
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				n := b.Start()
				n.Create(control.StreamSpec{Name: "s"})
				c := n.Connect()
				fill(t, c, 40, 16<<10)
				old := must(c.Subscribe(t.Context(), "s", client.Durable("d"), client.FromEarliest(), option))(t)
				must(firstRecord(soon(t), old))(t)
				time.Sleep(2 * time.Minute) // longer than the broker's write timeout
				must(n.Connect().Subscribe(t.Context(), "s", client.Durable("d"), client.ManualCommit()))(t)
				time.Sleep(100 * time.Millisecond)
				if rec, err := firstRecord(soon(t), old); !errors.Is(err, client.ErrTakenOver) {
					t.Errorf("the replaced reader got offset %d and error %v", rec.Offset, err)
				}
				if err := old.Commit(soon(t)); !errors.Is(err, client.ErrTakenOver) {
					t.Errorf("Commit = %v", err)
				}
			})
		})
	}
}

// The client reads a durable subscription's lane all the time, so only its credit bounds its memory.
func TestCommitsAndReconnectsDoNotGrowTheBuffer(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s", Shards: new(8)})
		c := n.Connect()
		const records, size, buffer = 200, 8 << 10, 64 << 10
		fill(t, c, records, size)
		s := must(c.Subscribe(t.Context(), "s", client.Durable("d"), client.FromEarliest(), client.ReceiveBuffer(buffer)))(t)
		for range 3 {
			must(firstRecord(soon(t), s))(t)
			must(0, s.Commit(soon(t)))(t)
			n.Stop()
			n.Boot()
			time.Sleep(time.Minute)
		}
		fill(t, c, 10, 1)
		time.Sleep(10 * time.Second)
		if lag := s.Lag(); lag != records+10-3 {
			t.Errorf("Lag = %d, want %d", lag, records+10-3)
		}
		n.Kill()
		buffered := 0
		for _, err := range s.Records(soon(t)) {
			if err == nil {
				buffered += size
			}
		}
		if buffered < buffer/2 || buffered > 2*buffer+2*size {
			t.Errorf("the client held %d bytes, with a buffer of %d", buffered, buffer)
		}
	})
}

// The broker frees the queue of a reader without credit, which then continues from the log. The reader also
// hears of its stream's end before it has read anything more.
func TestReaderWithoutCredit(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s"})
		c := n.Connect()
		statuses := make(chan client.Status, 16)
		s := must(c.Subscribe(t.Context(), "s", client.Durable("d"), client.ManualCommit(), client.ReceiveBuffer(1),
			client.OnStatus(func(st client.Status) { statuses <- st })))(t)
		fill(t, c, 100, 8<<10)
		time.Sleep(time.Minute)
		for i, rec := range take(t, s, 50) {
			if rec.Offset != uint64(i) || rec.Gap != nil {
				t.Fatalf("record %d has offset %d and gap %v", i, rec.Offset, rec.Gap)
			}
		}
		fill(t, c, 1, 1)
		time.Sleep(time.Second)
		if len(statuses) > 0 {
			t.Fatalf("the stall has ended the lane: %+v", <-statuses)
		}
		must(0, n.API().DeleteStream(t.Context(), "default", "default", "s", 0))(t)
		time.Sleep(10 * time.Second)
		if len(statuses) == 0 {
			t.Error("the deletion was not reported")
		}
	})
}

func TestFutureStartTimeSurvivesAReconnect(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s"})
		c, from := n.Connect(), client.FromTime(time.Now().Add(time.Minute))
		subs := map[string]*client.Subscription{
			"plain":    must(c.Subscribe(t.Context(), "s", from))(t),
			"filtered": must(c.Subscribe(t.Context(), "s", from, client.KeyExact("k")))(t),
		}
		n.Stop()
		n.Boot()
		p := c.Publisher("s")
		must(p.PublishBatch(t.Context(), keyRecord("k", "early"), keyRecord("other", "early")))(t)
		time.Sleep(time.Minute)
		publish(t, p, keyRecord("k", "due"))
		for name, s := range subs {
			if rec := must(firstRecord(soon(t), s))(t); string(rec.Value) != "due" || rec.Gap != nil {
				t.Errorf("%s: got %q with gap %v", name, rec.Value, rec.Gap)
			}
		}
	})
}

// S3: a reader that is far behind in the shards of several leaders keeps committing while each of them fails.
func TestReaderFarBehindDuringFailovers(t *testing.T) {
	seeds(t, 2, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetStream, control.LogSpec{Shards: new(3)})
		tr := newTraffic(t, "s")
		tr.readBehind(x.Connect(), "behind", 20*time.Millisecond, time.Minute)
		tr.publish(x.Connect().Publisher("s"), "p", 1500, 3*time.Millisecond)
		rng := b.Rand("scenario")
		for range 2 {
			time.Sleep(time.Duration(rng.Int64N(int64(8 * time.Second))))
			n := x.nodes[fmt.Sprint("b", 1+rng.IntN(3))]
			n.Kill()
			time.Sleep(time.Duration(rng.Int64N(int64(6 * time.Second))))
			n.Boot()
		}
		tr.settle()
		tr.judge(x.Connect())
	})
}

// R1, R3: readers with the default policy get every record, however far behind they are, and the broker holds
// at most one queue for each. Even seeds use QUIC, odd ones TLS.
func TestLiveReadersFarBehind(t *testing.T) {
	seeds(t, 2, func(t *testing.T, b *Bubble) {
		const records, size, queue = 300, 32 << 10, 256 << 10 // the transport holds less than half of the records
		n := b.Start()
		if b.Seed%2 == 1 {
			n.OverTLS()
		}
		n.Create(control.StreamSpec{Name: "s", Shards: new(2), SegmentBytes: new(int64(1 << 20))})
		rng := b.Rand("scenario")
		tr := newTraffic(t, "s")
		tr.padding = size
		small := []client.SubscribeOption{client.QueueLimits(0, queue), client.ReceiveBuffer(1)}
		slow := tr.readLive(n.Connect(), "slow", 200*time.Millisecond, 0, small...)
		// A stall of more than 30 s also ends the lane.
		stalled := tr.readLive(n.Connect(), "stalled", 0, time.Duration(15+rng.IntN(30))*time.Second, small...)
		tr.publish(n.Connect().Publisher("s"), "p", records, 30*time.Millisecond)
		for range 20 {
			time.Sleep(510 * time.Millisecond)
			if held := sampleOf(t, n, "margay_subscription_queue_bytes"); !(held <= 2*queue) {
				t.Fatalf("the broker queues %v bytes for two readers, want at most %d each", held, queue)
			}
		}
		if got := sampleOf(t, n, "margay_catch_ups_total"); !(got > 0) {
			t.Errorf("%v readers have continued from the log, want some", got)
		}

		// Catching up needs no disk space, and outlasts a crash.
		n.Disk().SetCapacity(n.Disk().Used())
		time.Sleep(time.Duration(rng.Int64N(int64(20 * time.Second))))
		n.Disk().SetCapacity(0)
		n.PowerCut(rng)
		n.Boot()
		tr.settle()
		tr.judge(n.Connect())
		for _, r := range []*reader{slow, stalled} {
			if got := r.matching(""); got != records {
				t.Errorf("reader %s got %d of %d records", r.name, got, records)
			}
		}
	})
}
