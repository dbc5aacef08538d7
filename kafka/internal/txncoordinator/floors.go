// SPDX-License-Identifier: Apache-2.0

package txncoordinator

import (
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/txn"
)

// maxFloors is half of the floors that a shard keeps.
const maxFloors = 10_000

// keptFloor is the floor of an id that has left the memory, and the identity to which it belongs.
type keptFloor struct {
	floor    uint64
	identity txn.Identity
}

// floors remembers the floors of the ids that were used last. Without one, a late request on
// a replaced connection is applied. The zero value is ready.
type floors struct{ newer, older map[groupstore.Name]keptFloor }

func (f *floors) put(n groupstore.Name, kept keptFloor) {
	if f.newer == nil || len(f.newer) >= maxFloors {
		f.newer, f.older = map[groupstore.Name]keptFloor{}, f.newer
	}
	f.newer[n] = kept
}

// take removes and returns an id's floor, or the zero value.
func (f *floors) take(n groupstore.Name) keptFloor {
	kept, found := f.newer[n]
	if !found {
		kept = f.older[n]
	}
	delete(f.newer, n)
	delete(f.older, n)
	return kept
}
