// SPDX-License-Identifier: Apache-2.0

package streams_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/internal/trio"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

func values(recs []client.Record) string {
	out := make([]string, len(recs))
	for i := range recs {
		out[i] = string(recs[i].Value)
	}
	return strings.Join(out, " ")
}

func run(from, to int) string {
	out := make([]string, 0, to-from)
	for i := from; i < to; i++ {
		out = append(out, fmt.Sprintf("v%d", i))
	}
	return strings.Join(out, " ")
}

func wantValues(t *testing.T, what string, recs []client.Record, want string) {
	t.Helper()
	if got := values(recs); got != want {
		t.Fatalf("%s: got %s, want %s", what, got, want)
	}
}

func read(l *session.Lane) (wire.Header, []byte, error) {
	h, err := l.ReadHeader()
	if err != nil {
		return h, nil, err
	}
	body, err := l.AppendBody(nil)
	return h, body, err
}

func cursors(t *testing.T, c *client.Client, stream string) []client.Cursor {
	t.Helper()
	all, err := c.Cursors(within(t), stream)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// A durable subscription resumes at its cursor, from any client and after any restart. A new one
// starts at the requested position.
func TestDurableResumes(t *testing.T) { scenario.Run(t, testDurableResumes) }

func testDurableResumes(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "orders"})
	fill(t, n.Connect(), "orders", 0, 10)

	c := n.Connect()
	s := subscribe(t, c, "orders", client.Durable("ears"), client.FromOffset(0, 4))
	if s.Resumed() {
		t.Error("Resumed = true for a new cursor")
	}
	wantValues(t, "new, from an offset", take(t, s, 3), run(4, 7))
	s.Close() // v6 was delivered last and no more was requested, so it counts as unread
	await.True(t, "the cursor to be free", func() bool { return !cursors(t, c, "orders")[0].Held })
	if all := cursors(t, c, "orders"); len(all) != 1 || all[0].Name != "ears" || all[0].Offset != 6 || all[0].Generation == 0 {
		t.Fatalf("cursors %+v", all)
	}

	fill(t, n.Connect(), "orders", 10, 12)
	n.Restart()
	s = subscribe(t, n.Connect(), "orders", client.Durable("ears"), client.FromLatest())
	if !s.Resumed() {
		t.Error("Resumed = false after a restart")
	}
	wantValues(t, "resumed", take(t, s, 6), run(6, 12))
	if err := s.Commit(within(t)); err != nil {
		t.Fatal(err)
	}
	s.Close()

	s = subscribe(t, n.Connect(), "orders", client.Durable("ears"), client.UntilMark())
	for rec, err := range s.Records(within(t)) {
		t.Errorf("got %s, %v; want no record after the committed position", rec.Value, err)
	}
	if fresh := subscribe(t, c, "orders", client.Durable("eyes"), client.FromEarliest()); fresh.Resumed() || values(take(t, fresh, 1)) != "v0" {
		t.Error("a subscription with another name shares the cursor")
	}
}

// The position is committed every second, so a crash repeats at most that much.
func TestPositionsAreCommittedAutomatically(t *testing.T) {
	scenario.Run(t, testPositionsAreCommittedAutomatically)
}

func testPositionsAreCommittedAutomatically(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "orders"})
	fill(t, n.Connect(), "orders", 0, 10)
	c := n.Connect()
	s := subscribe(t, c, "orders", client.Durable("ears"), client.FromEarliest())
	take(t, s, 5)
	await.True(t, "the position to be stored", func() bool { all := cursors(t, c, "orders"); return len(all) == 1 && all[0].Offset == 4 })

	manual := subscribe(t, c, "orders", client.Durable("eyes"), client.FromEarliest(), client.ManualCommit())
	take(t, manual, 5)
	manual.Close()
	for _, x := range cursors(t, c, "orders") {
		if x.Name == "eyes" && x.Offset != 0 {
			t.Errorf("the position was committed automatically despite ManualCommit: %+v", x)
		}
	}
	if err := subscribe(t, c, "orders").Commit(within(t)); !errors.Is(err, client.ErrBadRequest) {
		t.Errorf("commit of a subscription without a name: %v", err)
	}
}

// A subscription that has reached its requested end can still be committed, even by a later reader.
func TestCommitAfterTheEnd(t *testing.T) { scenario.Run(t, testCommitAfterTheEnd) }

func testCommitAfterTheEnd(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "orders", Shards: new(4)})
	fill(t, n.Connect(), "orders", 0, 40)
	c := n.Connect()
	for round := range 3 {
		s := subscribe(t, c, "orders", client.Durable("ears"), client.FromEarliest(), client.UntilMark())
		count := 0
		for _, err := range s.Records(within(t)) {
			if err != nil {
				t.Fatal(err)
			}
			count++
		}
		if want := 40 * (1 - min(round, 1)); count != want {
			t.Fatalf("round %d: %d records, want %d", round, count, want)
		}
		s.Close()
	}
}

// A commit returns even if the receive buffer is full and its response follows unread records.
func TestCommitWithAFullBuffer(t *testing.T) { scenario.Run(t, testCommitWithAFullBuffer) }

func testCommitWithAFullBuffer(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "orders"})
	c := n.Connect()
	p := c.Publisher("orders")
	for range 64 {
		p.PublishAsync(within(t), client.Record{Value: make([]byte, 64<<10)})
	}
	if err := p.Flush(within(t)); err != nil {
		t.Fatal(err)
	}
	s := subscribe(t, c, "orders", client.Durable("ears"), client.FromEarliest(), client.ReceiveBuffer(1), client.ManualCommit())
	for i := range 64 {
		take(t, s, 1)
		if err := s.Commit(within(t)); err != nil {
			t.Fatalf("commit %d: %v", i, err)
		}
	}
	if all := cursors(t, c, "orders"); all[0].Offset != 64 {
		t.Errorf("cursors %+v", all)
	}
}

// A holder that loses its connection or broker keeps the name, and misses and repeats no record.
func TestDurableOverLostConnections(t *testing.T) {
	scenario.Run(t, testDurableOverLostConnections)
}

func testDurableOverLostConnections(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "orders"})
	c := n.Connect()
	s := subscribe(t, c, "orders", client.Durable("ears"), client.FromEarliest())
	for round := range 3 {
		fill(t, n.Connect(), "orders", round*10, round*10+6)
		wantValues(t, "before the restart", take(t, s, 3), run(round*10, round*10+3))
		n.Restart()
		fill(t, n.Connect(), "orders", round*10+6, round*10+10)
		wantValues(t, "after the restart", take(t, s, 7), run(round*10+3, round*10+10))
		if err := s.Commit(within(t)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestCursorsAreDeleted(t *testing.T) { scenario.Run(t, testCursorsAreDeleted) }

func testCursorsAreDeleted(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "orders", Shards: new(2)})
	c := n.Connect()
	fill(t, c, "orders", 0, 10)
	s := subscribe(t, c, "orders", client.Durable("ears"), client.FromEarliest())
	take(t, s, 10)
	if err := c.DeleteCursor(within(t), "orders", "ears"); err != nil {
		t.Fatal(err)
	}
	for _, err := range s.Records(within(t)) {
		if !errors.Is(err, client.ErrDeleted) {
			t.Fatalf("the holder ended with %v, want ErrDeleted", err)
		}
	}
	if all := cursors(t, c, "orders"); len(all) != 0 {
		t.Errorf("cursors after the deletion = %+v, want none", all)
	}
	if err := c.DeleteCursor(within(t), "orders", "ears"); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("second DeleteCursor = %v, want not found", err)
	}
	if s := subscribe(t, c, "orders", client.Durable("ears"), client.FromEarliest()); s.Resumed() || len(take(t, s, 10)) != 10 {
		t.Error("the recreated cursor did not start from the beginning")
	}
	if _, err := c.Subscribe(within(t), "orders", client.Durable("Not A Name")); !errors.Is(err, client.ErrBadRequest) {
		t.Errorf("a bad name: %v", err)
	}
}

// With SkipLost, a cursor that retention has overtaken gets a gap and resumes at the earliest record.
func TestRetentionOvertakesACursor(t *testing.T) { scenario.Run(t, testRetentionOvertakesACursor) }

func testRetentionOvertakesACursor(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "orders", SegmentBytes: new(int64(4 << 10))})
	c := n.Connect()
	p := c.Publisher("orders")
	for range 50 { // one record per batch, so that the cursor's whole segment is deleted
		if _, err := p.Publish(within(t), client.Record{Value: make([]byte, 1<<10)}); err != nil {
			t.Fatal(err)
		}
	}
	subscribe(t, c, "orders", client.Durable("ears"), client.FromOffset(0, 3)).Close()
	if _, err := c.Trim(within(t), "orders", client.TrimBeforeOffset(0, 30)); err != nil {
		t.Fatal(err)
	}
	s := subscribe(t, c, "orders", client.Durable("ears"), client.SkipLost())
	rec := take(t, s, 1)[0]
	if rec.Gap == nil || rec.Gap.From != 3 || rec.Gap.To != 30 || rec.Gap.Reason != client.GapRetention || rec.Offset != 30 {
		t.Fatalf("got offset %d with gap %+v", rec.Offset, rec.Gap)
	}
}

// Cancelling a subscription or losing its client promptly frees its resources in the broker: within
// a second on an idle machine, and always long before the idle timeout.
func TestDurableIsReleased(t *testing.T) { scenario.Run(t, testDurableIsReleased) }

func testDurableIsReleased(t *testing.T) {
	trio.Skip(t, "counts the subscriptions of several shards in one broker's metrics")
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "orders", Shards: new(2)})
	c, other := n.Connect(), n.Connect()
	subscribe(t, other, "orders", client.Durable("ears"), client.Shards(1)) // the other shard's holder stays
	for _, end := range []func(s *client.Subscription){
		func(s *client.Subscription) { s.Close() },
		func(*client.Subscription) { c.Close() },
	} {
		s := subscribe(t, c, "orders", client.Durable("ears"), client.Shards(0))
		await.True(t, "the cursor to be held", func() bool { return cursors(t, other, "orders")[0].Held })
		began := time.Now()
		end(s)
		await.True(t, "the cursor to be free", func() bool { return !cursors(t, other, "orders")[0].Held })
		await.True(t, "the subscription to be gone", func() bool { return metric(t, n, "margay_subscriptions") == "1" })
		if took := time.Since(began); took > 20*time.Second {
			t.Errorf("releasing the cursor took %v, want at most 20s", took)
		}
	}
}

// A cursor that is unused for 30 days expires if a new name needs its place. If a clock jump makes that a
// cursor in use, its holder recreates it at its current position.
func TestCursorsExpire(t *testing.T) { scenario.Run(t, testCursorsExpire) }

func testCursorsExpire(t *testing.T) {
	var ahead atomic.Int64
	n := margaytest.Start(t, margaytest.With(func(c *node.Config) {
		c.Wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		c.ShardLimits.Cursors = 2
	}))
	create(t, n, control.StreamSpec{Name: "orders"})
	c := n.Connect()
	fill(t, c, "orders", 0, 1)
	held := subscribe(t, c, "orders", client.Durable("eyes"))
	subscribe(t, c, "orders", client.Durable("nose")).Close()
	ahead.Store(int64(31 * 24 * time.Hour))
	later := n.Connect()
	fill(t, later, "orders", 1, 2)
	if all := cursors(t, later, "orders"); len(all) != 2 {
		t.Fatalf("cursors after 31 days: %+v, want both", all)
	}
	subscribe(t, later, "orders", client.Durable("ears")).Close()
	await.True(t, "the oldest cursor to be forgotten", func() bool { return metric(t, n, "margay_cursors_expired_total") == "1" })
	took := 0
	for _, err := range held.Records(within(t)) {
		if err != nil {
			t.Fatal(err)
		}
		if took++; took < 2 {
			continue
		}
		fill(t, later, "orders", took, took+1) // so that there is something to store each second
		if all := cursors(t, later, "orders"); len(all) == 2 && all[1].Name == "eyes" && all[1].Held && all[1].Offset > 2 {
			break
		}
	}
}

// A token without subscribe can neither list nor delete cursors.
func TestCursorsNeedTheGrant(t *testing.T) { scenario.Run(t, testCursorsNeedTheGrant) }

func testCursorsNeedTheGrant(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "orders"})
	subscribe(t, n.Connect(), "orders", client.Durable("ears"))
	c := n.Connect(client.WithToken(n.Token("default", time.Hour, token.Grant{Actions: []token.Action{token.Publish}, Resource: "default/default/orders"})))
	if _, err := c.Cursors(within(t), "orders"); !errors.Is(err, client.ErrPermissionDenied) {
		t.Errorf("list: %v", err)
	}
	if err := c.DeleteCursor(within(t), "orders", "ears"); !errors.Is(err, client.ErrPermissionDenied) {
		t.Errorf("delete: %v", err)
	}
	r := dial(t, n).authenticate(n)
	l := r.lane()
	r.wantError(l, wire.AppendFrame(nil, 77, &wire.CursorList{Log: batch.NewLogID()}), code.NotFound)
	r.wantError(l, wire.AppendFrame(nil, 77, &wire.CursorDelete{Log: batch.NewLogID(), Name: "ears", ID: [16]byte{1}}), code.NotFound)
}
