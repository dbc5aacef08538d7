// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/node"
	"margay.dev/wire/control"
)

// These tests check that a shard keeps its state about clients for the documented time, across
// restarts and power cuts, and no longer.

// R13: a cursor expires only if it has been unused for 30 days, and a new name needs its place.
func TestUnusedCursorsExpire(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start(withoutHistory, func(c *node.Config) { c.ShardLimits.Cursors = 3 })
		n.Create(control.StreamSpec{Name: "s"})
		use := func(name string) (resumed bool) {
			t.Helper()
			c := n.Connect()
			defer c.Close()
			s, err := c.Subscribe(t.Context(), "s", client.FromEarliest(), client.Durable(name))
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			return s.Resumed()
		}
		pass := func(days int) {
			t.Helper()
			for range days { // the stream's time is that of its appends
				time.Sleep(day)
				c := n.Connect()
				publish(t, c.Publisher("s"), client.Record{Value: []byte("v")})
				c.Close()
			}
			n.PowerCut(b.Rand(fmt.Sprint("cut", days)))
			n.Boot()
		}
		use("returns")
		use("used")
		use("left")
		pass(29)
		use("used")
		c := n.Connect()
		if _, err := c.Subscribe(soon(t), "s", client.Durable("new")); !errors.Is(err, client.ErrTooMany) {
			t.Errorf("a new name after 29 days: %v, want ErrTooMany", err)
		}
		c.Close()
		pass(2)
		if !use("returns") {
			t.Error("the cursor expired although no other needed its place")
		}
		use("new")
		if !use("used") {
			t.Error("the cursor expired although it was in use")
		}
		all := must(n.Connect().Cursors(t.Context(), "s"))(t)
		if slices.ContainsFunc(all, func(c client.Cursor) bool { return c.Name == "left" }) {
			t.Errorf("the unused cursor has kept its place: %+v", all)
		}
	})
}

// A dedup id counts for exactly its window from its first record, even across a power cut.
func TestDedupWindowOverTime(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s", DedupWindow: new(control.Duration(time.Hour))})
		again := func() client.Ack {
			t.Helper()
			c := n.Connect()
			defer c.Close()
			return publish(t, c.Publisher("s"), client.Record{DedupID: "order-7", Value: []byte("v")})
		}
		first := again()
		for i, step := range []time.Duration{time.Minute, 40 * time.Minute, 18 * time.Minute} {
			time.Sleep(step)
			n.PowerCut(b.Rand(fmt.Sprint("cut", i)))
			n.Boot()
			if a := again(); !a.Duplicate || a.Offset != first.Offset {
				t.Errorf("within the dedup window: got %+v, want a duplicate of offset %d", a, first.Offset)
			}
		}
		time.Sleep(time.Minute + time.Second)
		if a := again(); a.Duplicate {
			t.Errorf("after the dedup window: got %+v, want a new record", a)
		}
	})
}

// A publisher that is idle for a month, across power cuts, resumes automatically. Nothing is
// refused or stored twice.
func TestIdleProducersResume(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start(withoutHistory)
		n.Create(control.StreamSpec{Name: "s", SegmentBytes: new(int64(4 << 10)), MaxAge: new(control.Duration(day))})
		p := func(c *client.Client) *client.Publisher { return c.Publisher("s", client.ProducerName("monthly")) }
		c := n.Connect()
		publish(t, p(c), client.Record{Value: []byte("1")}, client.Sequence(1))
		c.Close()
		for i := range 30 {
			n.PowerCut(b.Rand(fmt.Sprint("cut", i)))
			n.Boot()
			c := n.Connect()
			for range 3 {
				publish(t, c.Publisher("s"), client.Record{Value: make([]byte, 1000)})
			}
			c.Close()
			time.Sleep(day)
		}
		c = n.Connect()
		last, err := p(c).LastSequence(t.Context(), 0)
		if err != nil || last > 1 {
			t.Fatalf("the last sequence is %d, %v", last, err)
		}
		if last == 1 {
			if a := publish(t, p(c), client.Record{Value: []byte("1")}, client.Sequence(1)); !a.Duplicate {
				t.Errorf("repeated sequence: got %+v, want a duplicate", a)
			}
		}
		if a := publish(t, p(c), client.Record{Value: []byte("2")}, client.Sequence(2)); a.Duplicate {
			t.Errorf("new sequence: got %+v, want a new record", a)
		}
	})
}

// The node renews its certificate before it expires, without a restart.
func TestCertificateIsRenewedWhileTheNodeRuns(t *testing.T) {
	if testing.Short() {
		t.Skip("even an idle node has timers, so a virtual month is not free")
	}
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start(withoutHistory)
		n.Create(control.StreamSpec{Name: "s"})
		n.Stop()
		time.Sleep(59 * day) // a start renews the certificate from day 60 on, and it expires on day 90
		n.Boot()
		time.Sleep(32 * day)
		publish(t, n.Connect().Publisher("s"), client.Record{Value: []byte("v")})
	})
}
