// SPDX-License-Identifier: Apache-2.0

package control

import (
	"fmt"
	"strconv"
	"strings"
)

// Lineage places a run in the history of its data directory. A start count cannot do that, because
// a restored directory reaches any count by being started often enough.
//
// The runs of a directory form branches. A branch ends with the first run that the control plane
// registers, and the next start draws a new one. A directory that is restored from before a
// registered run never draws that run's branch again.
//
// The lineage is part of [Incarnation.StartID].
type Lineage struct {
	Since  uint64 `json:"since"`  // start count of the branch's first run
	Branch string `json:"branch"` // random
	Base   string `json:"base"`   // the branch before it; empty if unknown
}

// StartID returns the id of a run in l. random, like the branches, must not contain a dot.
func (l Lineage) StartID(random string) string {
	return fmt.Sprintf("%s.%d.%s.%s", random, l.Since, l.Branch, l.Base)
}

// Lineage returns the lineage in i's StartID, and reports whether there is one.
func (i Incarnation) Lineage() (Lineage, bool) {
	parts := strings.Split(i.StartID, ".")
	if len(parts) != 4 {
		return Lineage{}, false
	}
	since, err := strconv.ParseUint(parts[1], 10, 64)
	return Lineage{Since: since, Branch: parts[2], Base: parts[3]}, err == nil
}

// forksFrom reports whether the lineages prove that earlier, which has a lower start count, is not
// in the history of i.
func (i Incarnation) forksFrom(earlier Incarnation) bool {
	own, known := i.Lineage()
	other, otherKnown := earlier.Lineage()
	switch {
	case !known || !otherKnown:
		return false
	case earlier.Starts >= own.Since:
		return other.Branch != own.Branch
	case earlier.Starts+1 == own.Since && own.Base != "":
		return other.Branch != own.Base
	}
	return false // the control plane has judged a later run of this directory
}
