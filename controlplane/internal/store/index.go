// SPDX-License-Identifier: Apache-2.0

package store

import (
	"iter"
	"slices"
	"sort"
	"strings"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// Listed is an entry of the index of names. It never changes.
type Listed struct {
	Name string // the log's full name
	ID   batch.LogID
}

// nameIndex holds the logs of [State.Names] by class, in order of full name. A listing finds its page,
// and the number of its results, by binary search.
type nameIndex map[catalog.Class][]*Listed

func findName(sorted []*Listed, name string) (at int, found bool) {
	return slices.BinarySearchFunc(sorted, name, func(l *Listed, name string) int { return strings.Compare(l.Name, name) })
}

// withNames iterates over those of the sorted logs that have the given names, in the order of the names.
func withNames(sorted []*Listed, names iter.Seq[string]) iter.Seq[*Listed] {
	return func(yield func(*Listed) bool) {
		for name := range names {
			if at, found := findName(sorted, name); found && !yield(sorted[at]) {
				return
			}
		}
	}
}

// Cut returns a window of a result of [State.Select]. Unlike [catalog.Cut], it obeys [catalog.Window.First].
func Cut(selected []*Listed, w catalog.Window) []*Listed {
	if w.First == nil {
		return catalog.Cut(selected, w)
	}
	return catalog.CutDistinct(w, withNames(selected, w.First), slices.Values(selected))
}

// add inserts a log, whose name must not be in the index.
func (x nameIndex) add(l *control.Log) {
	entry := &Listed{Name: l.FullName(), ID: l.ID}
	for _, class := range catalog.ClassesOf(l) {
		at, _ := findName(x[class], entry.Name)
		x[class] = slices.Insert(x[class], at, entry)
	}
}

// remove undoes add, given the settings that the log had then.
func (x nameIndex) remove(l *control.Log) {
	for _, class := range catalog.ClassesOf(l) {
		if at, found := findName(x[class], l.FullName()); found {
			x[class] = slices.Delete(x[class], at, at+1)
		}
	}
}

// candidates returns the logs that q selects if its Match is ignored.
func (x nameIndex) candidates(q *catalog.Query) []*Listed {
	all := x[q.Class]
	first, _ := findName(all, q.Prefix)
	all = all[first:]
	all = all[:sort.Search(len(all), func(i int) bool { return !strings.HasPrefix(all[i].Name, q.Prefix) })]
	all = all[sort.Search(len(all), func(i int) bool { return all[i].Name > q.After }):]
	if q.Among != nil {
		all = slices.Collect(withNames(all, slices.Values(q.Among)))
	}
	if q.Log == "" {
		return all
	}
	if at, found := findName(all, q.Log); found {
		return all[at : at+1]
	}
	return nil
}

// Select returns the logs that q selects. The caller must neither modify nor retain the slice.
func (st *State) Select(q catalog.Query) (selected []*Listed) {
	candidates := st.index.candidates(&q)
	if q.Match == nil {
		return candidates
	}
	for _, l := range candidates {
		if q.Match(l.Name) {
			selected = append(selected, l)
		}
	}
	return selected
}
