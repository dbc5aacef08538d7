// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"slices"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// maxCarried bounds the deletions that outlive the row of their commit.
const maxCarried = 10_000

// deletion is the lasting mark of a deleted log. The log's own row vanishes as soon as the brokers have
// removed its files, which a standby may never see.
type deletion struct {
	Log     batch.LogID `json:"log"`
	Version uint64      `json:"version"` // version of the commit that removed the row
}

// deletions has the marks by the version of the retained commit whose row stores them.
//
// The marks are in those rows because every release writes and reads them. A release that does not carry
// the marks forward merely loses them, and a standby then keeps its copy.
type deletions map[uint64][]deletion

func (d deletions) add(c *commitRow) {
	marks := slices.Clone(c.Carried)
	for _, id := range c.RemovedLogs {
		if !slices.Contains(c.Spared, id) {
			marks = append(marks, deletion{id, c.Version})
		}
	}
	if len(marks) > 0 {
		d[c.Version] = marks
	}
}

// worthCarrying returns the marks in a commit's row that are among the latest [maxCarried].
func (d deletions) worthCarrying(commit uint64) []deletion {
	if len(d[commit]) == 0 {
		return nil
	}
	var versions []uint64
	for _, marks := range d {
		for _, m := range marks {
			versions = append(versions, m.Version)
		}
	}
	slices.Sort(versions)
	oldest := versions[max(0, len(versions)-maxCarried)]
	return slices.DeleteFunc(slices.Clone(d[commit]), func(m deletion) bool { return m.Version < oldest })
}

// History relates the current catalog to an earlier head. A head without a tag is not compared.
func (s *Store) History(ctx context.Context, since Head) (h control.CatalogHistory, err error) {
	err = s.View(ctx, func(st *State) error {
		h = control.CatalogHistory{Forked: since.Tag != "" && !st.Knows(since), Deleted: st.deletedAfter(since.Version)}
		return nil
	})
	return h, wrap(err, "read the catalog's history")
}

func (st *State) deletedAfter(version uint64) []batch.LogID {
	ids := []batch.LogID{}
	for id, l := range st.Logs {
		if l.Deleted {
			ids = append(ids, id)
		}
	}
	for _, marks := range st.deletions {
		for _, m := range marks {
			// A merge after a restore can bring a log back.
			if _, listed := st.Logs[m.Log]; m.Version > version && !listed {
				ids = append(ids, m.Log)
			}
		}
	}
	slices.SortFunc(ids, brokerapi.CompareLogs)
	return slices.Compact(ids)
}
