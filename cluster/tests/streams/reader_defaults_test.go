// SPDX-License-Identifier: Apache-2.0

package streams_test

import (
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// These tests check that a reader skips nothing unless it asks to.

// replay reads a subscription with UntilMark to its end, and returns the error that ended it.
func replay(t *testing.T, s *client.Subscription) (recs []client.Record, _ error) {
	t.Helper()
	for rec, err := range s.Records(within(t)) {
		if err != nil {
			return recs, err
		}
		recs = append(recs, rec)
	}
	return recs, nil
}

func wantReplay(t *testing.T, what string, s *client.Subscription, want string) {
	t.Helper()
	recs, err := replay(t, s)
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	wantValues(t, what, recs, want)
}

func TestPlainSubscriptionGetsAWholeBurst(t *testing.T) {
	scenario.Run(t, testPlainSubscriptionGetsAWholeBurst)
}

func testPlainSubscriptionGetsAWholeBurst(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "s"})
	s := subscribe(t, n.Connect(), "s")
	const records, size = 96, 256 << 10 // more than the queue, the transport and the buffer hold
	p := n.Connect().Publisher("s")
	for range records {
		p.PublishAsync(within(t), client.Record{Value: make([]byte, size)})
	}
	if err := p.Flush(within(t)); err != nil {
		t.Fatal(err)
	}
	for i := range uint64(records) {
		if rec := take(t, s, 1)[0]; rec.Offset != i || rec.Gap != nil {
			t.Fatalf("record %d has offset %d and gap %v", i, rec.Offset, rec.Gap)
		}
	}
}

func TestNewDurableNameStartsAtTheEarliestRecord(t *testing.T) {
	scenario.Run(t, testNewDurableNameStartsAtTheEarliestRecord)
}

func testNewDurableNameStartsAtTheEarliestRecord(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "s"})
	c := n.Connect()
	fill(t, c, "s", 0, 3)
	wantReplay(t, "no start", subscribe(t, c, "s", client.Durable("a"), client.UntilMark()), run(0, 3))
	wantReplay(t, "FromLatest", subscribe(t, c, "s", client.Durable("b"), client.FromLatest(), client.UntilMark()), "")
	wantReplay(t, "no name", subscribe(t, c, "s", client.UntilMark()), "")
}

// startAtCursor returns a stream of ten records whose cursor "d" is at offset 5, and a token for each offset.
func startAtCursor(t *testing.T) (c *client.Client, tokens []string) {
	t.Helper()
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "s"})
	c = n.Connect()
	fill(t, c, "s", 0, 10)
	s := subscribe(t, c, "s", client.FromEarliest())
	for range 10 {
		tokens = append(tokens, s.Position())
		take(t, s, 1)
	}
	if err := c.CommitCursor(within(t), "s", "d", tokens[5]); err != nil {
		t.Fatal(err)
	}
	return c, tokens
}

func TestTokenBehindTheCursorIsRefused(t *testing.T) {
	scenario.Run(t, testTokenBehindTheCursorIsRefused)
}

func testTokenBehindTheCursorIsRefused(t *testing.T) {
	c, tokens := startAtCursor(t)
	_, err := c.Subscribe(within(t), "s", client.Durable("d"), client.FromPosition(tokens[4]))
	wantCode(t, err, code.BadRequest, code.ClassFatal)
	if !strings.Contains(err.Error(), "cursor-delete") {
		t.Errorf("the error has no remedy: %v", err)
	}
	later := subscribe(t, c, "s", client.Durable("d"), client.ResumeAt(tokens[4]), client.ManualCommit(), client.UntilMark())
	wantReplay(t, "ResumeAt", later, run(5, 10))
	later.Close()

	if err := c.DeleteCursor(within(t), "s", "d"); err != nil {
		t.Fatal(err)
	}
	again := subscribe(t, c, "s", client.Durable("d"), client.FromPosition(tokens[4]), client.UntilMark())
	wantReplay(t, "after the remedy", again, run(4, 10))
}

func TestTokenAheadOfTheCursorWins(t *testing.T) { scenario.Run(t, testTokenAheadOfTheCursorWins) }

func testTokenAheadOfTheCursorWins(t *testing.T) {
	c, tokens := startAtCursor(t)
	for _, at := range []int{5, 8} {
		s := subscribe(t, c, "s", client.Durable("d"), client.FromPosition(tokens[at]), client.ManualCommit(), client.UntilMark())
		if !s.Resumed() || s.Lag() != uint64(10-at) {
			t.Errorf("from %d: Resumed = %v, Lag = %d", at, s.Resumed(), s.Lag())
		}
		wantReplay(t, "FromPosition", s, run(at, 10))
		s.Close()
	}
	subscribe(t, c, "s", client.Durable("d"), client.FromPosition(tokens[8]))
	await.True(t, "the cursor to follow the token", func() bool { return cursors(t, c, "s")[0].Offset == 8 })
}

// A log can end before a token if its files have returned to a snapshot. Waiting there would skip new records.
func TestTokenAfterTheEndIsRefusedDespiteACursor(t *testing.T) {
	scenario.Run(t, testTokenAfterTheEndIsRefusedDespiteACursor)
}

func testTokenAfterTheEndIsRefusedDespiteACursor(t *testing.T) {
	c, _ := startAtCursor(t)
	info, err := c.Info(within(t), "s")
	if err != nil {
		t.Fatal(err)
	}
	b := append(info.ID[:], 1, 0, 11, 0) // one shard: number 0, offset 11, no generation
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
	token := "mp1_" + base64.RawURLEncoding.EncodeToString(b)
	for _, start := range []client.SubscribeOption{client.FromPosition(token), client.ResumeAt(token)} {
		_, err = c.Subscribe(within(t), "s", client.Durable("d"), start)
		wantCode(t, err, code.OutOfRange, code.ClassFatal)
	}
}

func TestNewDurableNameCannotStartInTheFuture(t *testing.T) {
	scenario.Run(t, testNewDurableNameCannotStartInTheFuture)
}

func testNewDurableNameCannotStartInTheFuture(t *testing.T) {
	c, _ := startAtCursor(t)
	future := client.FromTime(time.Now().Add(time.Hour))
	_, err := c.Subscribe(within(t), "s", client.Durable("new"), future)
	wantCode(t, err, code.BadRequest, code.ClassFatal)
	if all := cursors(t, c, "s"); len(all) != 1 {
		t.Errorf("the refusal has left a cursor: %+v", all)
	}
	wantReplay(t, "an existing name", subscribe(t, c, "s", client.Durable("d"), future, client.UntilMark()), run(5, 10))
	subscribe(t, c, "s", client.Durable("new"), client.FromTime(time.Now()))
}

// R2: a loop that ignores Record.Gap must not end as if it had read all records, whether or not one follows the gap.
func TestSubscriptionEndsIfItsNextRecordsAreDeleted(t *testing.T) {
	scenario.Run(t, testSubscriptionEndsIfItsNextRecordsAreDeleted)
}

func testSubscriptionEndsIfItsNextRecordsAreDeleted(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "s"})
	c := n.Connect()
	const records = 64 // more than the transport holds
	p := c.Publisher("s")
	for range records {
		p.PublishAsync(within(t), client.Record{Value: make([]byte, 256<<10)})
	}
	if err := p.Flush(within(t)); err != nil {
		t.Fatal(err)
	}
	open := func(opts ...client.SubscribeOption) *client.Subscription {
		return subscribe(t, n.Connect(), "s", append(opts, client.FromEarliest(), client.UntilMark(), client.ReceiveBuffer(1))...)
	}
	trim := func(before uint64) {
		if _, err := c.Trim(within(t), "s", client.TrimBeforeOffset(0, before)); err != nil {
			t.Fatal(err)
		}
	}
	wantEnd := func(s *client.Subscription) {
		t.Helper()
		recs, err := replay(t, s)
		wantCode(t, err, code.OutOfRange, code.ClassFatal)
		contiguous(t, recs)
	}
	plain, last, skipping, durable := open(), open(), open(client.SkipLost()), open(client.Durable("d"))
	trim(records - 1)
	wantEnd(plain)
	wantEnd(durable)
	if recs, err := replay(t, skipping); err != nil || recs[len(recs)-1].Gap == nil {
		t.Errorf("got %d records and %v, want a gap before the last", len(recs), err)
	}
	trim(records)
	wantEnd(last)
}
