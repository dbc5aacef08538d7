// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/history"
	"margay.dev/node"
	"margay.dev/wire/control"
)

const day = 24 * time.Hour

// withoutHistory is for tests that simulate many days, each of which would take 8,640 samples.
func withoutHistory(c *node.Config) { c.NoHistory = true }

func publish(t *testing.T, p *client.Publisher, rec client.Record, opts ...client.RecordOption) client.Ack {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	ack, err := p.Publish(ctx, rec, opts...)
	if err != nil {
		t.Fatalf("publish: %v", err)
	}
	return ack
}

// take reads n records.
func take(t *testing.T, s *client.Subscription, n int) []client.Record {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var got []client.Record
	for rec, err := range s.Records(ctx) {
		if err != nil {
			t.Fatalf("after %d of %d records: %v", len(got), n, err)
		}
		if got = append(got, rec); len(got) == n {
			break
		}
	}
	return got
}

// Connections that are idle for hours stay authenticated, although a token lasts 15 minutes. The
// subscription is never interrupted, and a later record arrives at once.
func TestIdleForHours(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s"})
		c := n.Connect()
		p := c.Publisher("s")
		publish(t, p, client.Record{Value: []byte("first")})
		var lost atomic.Int64
		s, err := c.Subscribe(t.Context(), "s", client.FromEarliest(), client.OnStatus(func(st client.Status) {
			if !st.Connected {
				lost.Add(1)
			}
		}))
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		take(t, s, 1)
		time.Sleep(2 * time.Hour)
		began := time.Now()
		publish(t, p, client.Record{Value: []byte("second")})
		take(t, s, 1)
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Errorf("after hours of idleness a record took %v, want at most 100ms", took)
		}
		if n := lost.Load(); n > 0 {
			t.Errorf("the subscription was interrupted %d times", n)
		}
	})
}

// S7: in an outage longer than the delivery timeout, a record in flight fails as unknown, an unsent
// one as refused, and one that does not fit as buffer_full. The subscription outlasts the outage.
func TestLongOutage(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s"})
		tr := newTraffic(t, "s")
		c := n.Connect(client.WithBufferBytes(64 << 10))
		tr.read(n.Connect(), "live", 0)
		p := c.Publisher("s", client.FailWhenFull())
		tr.publish(p, "before", 5, time.Millisecond)
		tr.settle()

		b.Network.Cut(NodeAddress().Addr(), netip.Addr{}) // requests arrive, but responses are lost
		tr.publish(p, "under way", 3, time.Millisecond)
		time.Sleep(time.Second)
		b.Network.CutOff(NodeAddress().Addr())
		time.Sleep(time.Minute) // by now the connection has timed out
		tr.publish(p, "never sent", 3, time.Millisecond)
		time.Sleep(time.Second)
		full := 0
		for i := range 100 {
			rec := client.Record{Value: fmt.Appendf(make([]byte, 0, 2048), "%2000d", i)}
			if _, err := p.PublishAsync(t.Context(), rec).Wait(canceled()); errors.Is(err, client.ErrBufferFull) {
				full++
			}
		}
		if full < 60 || full == 100 {
			t.Errorf("%d of 100 records of 2 KB did not fit in 64 KiB, want 60 to 99", full)
		}
		began := time.Now()
		got := tr.settle()
		if took := time.Since(began); took > client.DefaultDeliveryTimeout {
			t.Errorf("records were abandoned after %v, want within the delivery timeout", took)
		}
		if got[history.Acked] != 5 || got[history.Unknown] != 3 || got[history.Refused] != 3 {
			t.Errorf("publish outcomes = %v, want 5 acknowledged, 3 unknown, 3 refused", got)
		}
		time.Sleep(time.Hour)
		b.Network.Heal()
		again := n.Connect().Publisher("s")
		tr.publish(again, "after", 5, time.Millisecond)
		tr.settle()
		tr.judge(n.Connect())
	})
}

// canceled returns a cancelled context, with which a call returns only what is already available.
func canceled() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// With a record every half hour for six days, retention keeps at least the configured age and not
// much more. A reader that was disconnected for longer gets a gap.
func TestRetentionByAgeOverDays(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start(withoutHistory)
		n.Create(control.StreamSpec{Name: "s", MaxAge: new(control.Duration(day)), SegmentAge: new(control.Duration(time.Hour))})
		away := n.Connect()
		s, err := away.Subscribe(t.Context(), "s", client.FromEarliest(), client.Durable("away"), client.ManualCommit())
		if err != nil {
			t.Fatal(err)
		}
		when := map[uint64]time.Time{}
		days := 6
		if testing.Short() {
			days = 2
		}
		for i := range days * 24 * 2 {
			c := n.Connect()
			a := publish(t, c.Publisher("s"), client.Record{Value: fmt.Append(nil, i)})
			when[a.Offset] = time.Now()
			if i == 10 {
				take(t, s, 5)
				if err := s.Commit(t.Context()); err != nil {
					t.Fatal(err)
				}
				away.Close()
			}
			o, err := c.Offsets(t.Context(), "s")
			if err != nil {
				t.Fatal(err)
			}
			earliest := o[0].Earliest
			if age := time.Since(when[earliest]); age > day+2*time.Hour {
				t.Fatalf("offset %d is kept after %v", earliest, age)
			}
			if earliest > 0 && time.Since(when[earliest-1]) < day {
				t.Fatalf("offset %d was removed after %v", earliest-1, time.Since(when[earliest-1]))
			}
			c.Close()
			if i == 70 {
				n.PowerCut(b.Rand("cut"))
				n.Boot()
			}
			time.Sleep(30 * time.Minute)
		}
		c := n.Connect()
		o, err := c.Offsets(t.Context(), "s")
		if err != nil {
			t.Fatal(err)
		}
		back, err := c.Subscribe(t.Context(), "s", client.Durable("away"), client.SkipLost())
		if err != nil {
			t.Fatal(err)
		}
		defer back.Close()
		first := take(t, back, 1)[0]
		want := client.Gap{From: 5, To: o[0].Earliest, Reason: client.GapRetention}
		if !back.Resumed() || first.Offset != want.To || first.Gap == nil || *first.Gap != want {
			t.Errorf("after days offline: resumed %v, offset %d, gap %+v; want %+v", back.Resumed(), first.Offset, first.Gap, want)
		}
	})
}

// QUIC sends a connection's close once, so that packet alone must not be what cancels a will.
func TestCloseCancelsALastWillDespiteLostPackets(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s"})
		n.Create(control.StreamSpec{Name: "read"})
		for range 3 {
			must(n.Connect().Publisher("read").Publish(t.Context(), client.Record{}))(t)
		}
		closeDuring := func(outage time.Duration, will string) {
			host := b.Network.NewHost()
			c := n.ConnectFrom(host)
			must(c.LastRecord(t.Context(), "s", client.Record{Value: []byte(will)}, time.Minute))(t)
			// The final commit has 2 s too. If it waited for the will, Drain could leave it no time.
			take(t, must(c.Subscribe(t.Context(), "read", client.Durable(will), client.FromEarliest()))(t), 3)
			b.Network.Cut(host, netip.Addr{})
			time.AfterFunc(outage, b.Network.Heal)
			began := time.Now()
			c.Close()
			if took := time.Since(began); took > 3*time.Second {
				t.Errorf("Close took %v in an outage of %v", took, outage)
			}
			time.Sleep(5 * time.Minute)
		}
		closeDuring(300*time.Millisecond, "closed")
		closeDuring(time.Minute, "unreachable")
		s := must(n.Connect().Subscribe(t.Context(), "s", client.FromEarliest()))(t)
		defer s.Close()
		if got := take(t, s, 1)[0]; string(got.Value) != "unreachable" {
			t.Errorf("the first published will is %q", got.Value)
		}
	})
}

// A last will is published once, when the client has been silent for the connection's idle time.
// After a restart of the node, the client gets its grace period.
func TestLastWills(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s"})
		watcher, err := n.Connect().Subscribe(t.Context(), "s", client.FromEarliest())
		if err != nil {
			t.Fatal(err)
		}
		defer watcher.Close()
		leave := func(who string, grace time.Duration, opts ...client.LastOption) (host netip.Addr) {
			t.Helper()
			host = b.Network.NewHost()
			if _, err := n.ConnectFrom(host).LastRecord(t.Context(), "s", client.Record{Value: []byte(who)}, grace, opts...); err != nil {
				t.Fatal(err)
			}
			return host
		}
		silent := func(d time.Duration) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			for rec, err := range watcher.Records(ctx) {
				if err == nil {
					t.Fatalf("got last will %s, though no client was lost", rec.Value)
				}
			}
		}
		at := leave("crashed", time.Minute)
		silent(time.Hour)
		b.Network.Cut(at, netip.Addr{})
		began := time.Now()
		if got := take(t, watcher, 1)[0]; string(got.Value) != "crashed" {
			t.Fatalf("got %s", got.Value)
		}
		if took := time.Since(began); took < 26*time.Second || took > 35*time.Second {
			t.Errorf("a silent client counted as lost after %v, want about its idle timeout of 30s", took)
		}
		silent(time.Hour) // it keeps reconnecting without success

		returned := make(chan struct{}, 10)
		at = leave("restarted", time.Minute, client.OnReturn(func() { returned <- struct{}{} }))
		n.PowerCut(nil)
		time.Sleep(30 * time.Second)
		n.Boot()
		<-returned
		silent(time.Hour) // it reconnected within its grace period

		n.PowerCut(nil)
		b.Network.Cut(at, netip.Addr{}) // it will not reconnect
		n.Boot()
		began = time.Now()
		if got := take(t, watcher, 1)[0]; string(got.Value) != "restarted" {
			t.Fatalf("got %s", got.Value)
		}
		if took := time.Since(began); took < 59*time.Second || took > 70*time.Second {
			t.Errorf("a client that did not reconnect counted as lost after %v, want about its grace period of 1m", took)
		}
	})
}
