// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"testing"

	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

// All processes of a default cluster stop. They start again at once with this release, while
// the catalog still has the old ones as running.
func TestReleasedBinaryIsReplacedAllAtOnce(t *testing.T) {
	needReleased(t)
	for name, tc := range map[string]struct {
		store           string
		processes       []string
		killed, standby bool
	}{
		"postgres with a standby": {store: local.Postgres, processes: []string{"b1", "b2", "b3", "cp1", "cp2"}, standby: true},
		"postgres killed":         {store: local.Postgres, processes: []string{"b1", "b2", "b3", "cp1", "cp2"}, killed: true},
		"embedded":                {store: local.Embedded, processes: []string{"b1", "b2", "b3", "cp1"}},
		"joined":                  {store: local.Joined, processes: []string{"b1", "b2", "b3"}},
		"joined killed":           {store: local.Joined, processes: []string{"b1", "b2", "b3"}, killed: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := startRolling(t, tc.store, tc.processes)
			if tc.standby { // it keeps running
				r.addStandby()
			}
			r.progress()
			for _, name := range tc.processes {
				r.use(name, process.Binary(t))
			}
			if tc.killed {
				r.Kill(tc.processes...)
			} else {
				r.Stop(tc.processes...)
			}
			r.Start(tc.processes...)
			r.progress()
			wantFormat(t, siteOf(r.Cluster), dataDirs(r.Cluster)...)
			r.standbyCatchesUp()
			r.replaceStandby(process.Binary(t))
			r.killAndRestart(r.Leader(control.PresetCache, 0))
			r.progress()
			r.replace(tc.processes[len(tc.processes)-1], *released)
			r.check()
		})
	}
}
