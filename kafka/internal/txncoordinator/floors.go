// SPDX-License-Identifier: Apache-2.0

package txncoordinator

import "margay.dev/kafka/internal/groupstore"

// maxFloors is half of the floors that a shard keeps.
const maxFloors = 10_000

// keptFloor is the floor of an id that has left the memory, and the stored state to which it belongs.
type keptFloor struct {
	floor  uint64
	fence  groupstore.Fence
	leader uint64
}

// floors remembers the floors of the ids that were used last. Without one, loading an id closes its
// producer's connection. The zero value is ready.
type floors struct{ newer, older map[groupstore.Name]keptFloor }

func (f *floors) put(n groupstore.Name, kept keptFloor) {
	if f.newer == nil || len(f.newer) >= maxFloors {
		f.newer, f.older = map[groupstore.Name]keptFloor{}, f.newer
	}
	f.newer[n] = kept
}

// take removes and returns an id's floor, or the zero value. A floor is valid for one load: the requests
// after that may raise it without a write.
func (f *floors) take(n groupstore.Name) keptFloor {
	kept, found := f.newer[n]
	if !found {
		kept = f.older[n]
	}
	delete(f.newer, n)
	delete(f.older, n)
	return kept
}
