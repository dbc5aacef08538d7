// SPDX-License-Identifier: Apache-2.0

package shard

import "github.com/tidwall/btree"

// These are B-trees without their methods, for use in fields. The compiler generates those methods
// again in every package that can reach such a field, which slows down each build.
type (
	placeMap btree.Map[uint64, place]
	nameSet  btree.Map[string, struct{}] // a btree.Set would hold a Map with its methods
	dueTree  btree.BTreeG[dueSchedule]
)

// These return a tree with its methods. They are no methods, because their results would then be
// reachable.

func rowsOf(p *places) *btree.Map[uint64, place] {
	return (*btree.Map[uint64, place])(&p.rows)
}

func namesOf(t *schedules) *btree.Map[string, struct{}] {
	return (*btree.Map[string, struct{}])(&t.names)
}

func dueOf(t *schedules) *btree.BTreeG[dueSchedule] {
	return (*btree.BTreeG[dueSchedule])(t.due)
}
