// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"runtime"
	"testing"
	"weak"
)

// If finished runs survive a collection, they raise the goal of the next, and a campaign's heap grows
// without bound.
func TestOneCollectionFreesAFinishedRun(t *testing.T) {
	w := newWorld(1, Options{})
	w.play()
	for _, task := range w.tasks.all {
		task.stop()
	}
	finished := weak.Make(w)
	runtime.GC()
	if finished.Value() != nil {
		t.Error("the run is still reachable, perhaps from a sync.Pool")
	}
}
