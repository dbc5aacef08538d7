// SPDX-License-Identifier: Apache-2.0

package store

import (
	"maps"
	"slices"
	"testing"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// storedCatalog is a catalog's state and its stored rows.
type storedCatalog struct {
	*State
	t    *testing.T
	rows map[rowID]Row
}

func (c *storedCatalog) load(rows []Row) {
	apply, err := c.decode(rows)
	if err != nil {
		c.t.Fatal(err)
	}
	apply()
}

func (c *storedCatalog) write(fill func(*Tx)) {
	tx := newTx(c.State, time.Now())
	fill(tx)
	rows, err := tx.rows()
	if err != nil {
		c.t.Fatal(err)
	}
	for _, r := range rows {
		c.rows[rowID{r.Kind, r.Key}] = r
	}
	c.load(rows)
}

func (c *storedCatalog) reopen() {
	c.State = newState(nil)
	c.load(slices.Collect(maps.Values(c.rows)))
}

func TestDeletionMarksOutliveTheirCommits(t *testing.T) {
	c := &storedCatalog{State: newState(nil), t: t, rows: map[rowID]Row{}}
	deleted, spared := control.Log{ID: batch.LogID{1}, Name: "a"}, control.Log{ID: batch.LogID{2}, Name: "b"}
	want := func(after uint64, ids ...batch.LogID) {
		t.Helper()
		for range 2 {
			if got := c.deletedAfter(after); !slices.Equal(got, ids) {
				t.Fatalf("at version %d, the deletions after %d are %v, want %v", c.Head.Version, after, got, ids)
			}
			c.reopen()
		}
	}
	c.write(func(tx *Tx) {
		tx.PutLog(Log{Log: deleted})
		tx.PutLog(Log{Log: spared})
	})
	c.write(func(tx *Tx) { tx.MarkDeleted(deleted) })
	want(1, deleted.ID)
	c.write(func(tx *Tx) {
		tx.RemoveLog(deleted.ID)
		tx.RemoveLog(spared.ID)
	})
	want(1, deleted.ID)
	for range 2*maxCommits + 5 {
		c.write(func(*Tx) {})
	}
	want(1, deleted.ID)
	want(3)
}

func TestOnlyTheLatestDeletionMarksAreCarried(t *testing.T) {
	d := deletions{5: {{Version: 1}, {Version: 5}}, 6: slices.Repeat([]deletion{{Version: 6}}, maxCarried-1)}
	if got := d.worthCarrying(5); !slices.Equal(got, []deletion{{Version: 5}}) {
		t.Errorf("carried %v", got)
	}
}
