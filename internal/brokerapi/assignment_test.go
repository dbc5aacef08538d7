// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"slices"
	"testing"
)

// restoredSet returns an assignment of the members a and b, which a restore added in generation 5.
func restoredSet(generation uint64, diskOfB string, lost ...string) Assignment {
	return Assignment{Generation: generation, Replication: &Replication{
		Members: []string{"a", "b"}, Lost: lost,
		Copies: []Copy{{Node: "a", Disk: "da", Generation: 5}, {Node: "b", Disk: diskOfB, Generation: 5}},
	}}
}

func TestMergeCombinesTheDisksOfRestoredCopies(t *testing.T) {
	rebuilt := restoredSet(6, "db")
	rebuilt.Replication.Copies[1].Generation = 6
	for name, c := range map[string]struct {
		older, newer Assignment
		disk         string
		lost         bool
	}{
		"the older names the disk":  {older: restoredSet(5, "db"), newer: restoredSet(6, ""), disk: "db"},
		"the newer names the disk":  {older: restoredSet(5, ""), newer: restoredSet(6, "db"), disk: "db"},
		"in one generation":         {older: restoredSet(5, ""), newer: restoredSet(5, "db"), disk: "db"},
		"lost without a disk":       {older: restoredSet(5, "", "b"), newer: restoredSet(6, "db"), disk: "db", lost: true},
		"two disks for one copy":    {older: restoredSet(5, "other"), newer: restoredSet(6, "db"), disk: "db", lost: true},
		"the copy has been rebuilt": {older: restoredSet(5, "other", "b"), newer: rebuilt, disk: "db"},
	} {
		for _, pair := range [][2]Assignment{{c.older, c.newer}, {c.newer, c.older}} {
			before := slices.Concat(c.older.Replication.Copies, c.newer.Replication.Copies)
			merged, _ := pair[0].Merge(pair[1])
			r := merged.Replication
			if merged.Generation != c.newer.Generation || r.Copy("b").Disk != c.disk || r.Counts("b") == c.lost {
				t.Errorf("%s: generation %d, %+v", name, merged.Generation, r)
			}
			for _, input := range pair {
				if _, changed := merged.Merge(input); changed {
					t.Errorf("%s: merging an input again reports a change", name)
				}
			}
			if !slices.Equal(before, slices.Concat(c.older.Replication.Copies, c.newer.Replication.Copies)) {
				t.Errorf("%s: Merge modified an input", name)
			}
		}
	}
}
