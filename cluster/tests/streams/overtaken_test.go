// SPDX-License-Identifier: Apache-2.0

package streams_test

import (
	"slices"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/wire/code"
)

// overtaken returns a client of the stream s, in whose shard 1 a trim has deleted the offsets 0 to 2 before
// the durable name d has read them. Shard 0 has lost nothing. If added is set, shard 1 is newer than the name.
func overtaken(t *testing.T, added bool) *client.Client {
	t.Helper()
	shards := 2
	if added {
		shards = 1
	}
	g := startGrowing(t, shards)
	c := g.Connect()
	subscribe(t, c, "s", client.Durable("d")).Close()
	if added {
		g.grow(2)
	}
	fill(t, g.Connect(), "s", 0, 34)
	if _, err := c.Trim(within(t), "s", client.TrimBeforeOffset(1, 3)); err != nil {
		t.Fatal(err)
	}
	return c
}

// readDurably reads the stream s to its end under the name d.
func readDurably(t *testing.T, c *client.Client, opts ...client.SubscribeOption) ([]client.Record, error) {
	t.Helper()
	s, err := c.Subscribe(within(t), "s", append(opts, client.Durable("d"), client.UntilMark(), client.ManualCommit())...)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	return replay(t, s)
}

func TestOvertakenDurableReaderFails(t *testing.T) {
	for name, added := range map[string]bool{"original shard": false, "added shard": true} {
		scenario.Case(t, name, func(t *testing.T) {
			c := overtaken(t, added)
			for range 2 { // the failure moves no cursor
				_, err := readDurably(t, c)
				wantCode(t, err, code.OutOfRange, code.ClassFatal)
				if !strings.Contains(err.Error(), "`margay stream cursor-skip-lost default/default/s d`") {
					t.Errorf("%v does not name the command", err)
				}
			}
			recs, err := readDurably(t, c, client.SkipLost())
			if err != nil || len(recs) != 31 {
				t.Fatalf("with SkipLost: %d records and %v, want 31", len(recs), err)
			}
			for _, rec := range recs {
				if first := rec.Shard == 1 && rec.Offset == 3; first != (rec.Gap != nil) {
					t.Errorf("record %d/%d has the gap %v", rec.Shard, rec.Offset, rec.Gap)
				}
			}
		})
	}
}

func TestSkipLostRecordsMovesOnlyOvertakenCursors(t *testing.T) {
	for name, added := range map[string]bool{"original shard": false, "added shard": true} {
		scenario.Case(t, name, func(t *testing.T) {
			c := overtaken(t, added)
			for _, want := range [][]client.SkippedRange{{{Shard: 1, From: 0, To: 3}}, nil} {
				if got, err := c.SkipLostRecords(within(t), "s", "d"); err != nil || !slices.Equal(got, want) {
					t.Fatalf("skipped %v and got %v, want %v", got, err, want)
				}
			}
			if recs, err := readDurably(t, c); err != nil || len(recs) != 31 {
				t.Errorf("read %d records and %v, want all 31 that remain", len(recs), err)
			}
			_, err := c.SkipLostRecords(within(t), "s", "misspelt")
			wantCode(t, err, code.NotFound, code.ClassFatal)
		})
	}
}
