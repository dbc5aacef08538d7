// SPDX-License-Identifier: Apache-2.0

package sim

import "testing"

func hasNotes(p *plan) bool { return p.noteBytes > 0 }

func TestStateNotesSurviveRestarts(t *testing.T) {
	wantCounts(t, runSeedsOf(t, Options{}, 25, hasNotes), "replays from a note", "damaged notes")
}

func TestStateNotesSurviveTheirLeaders(t *testing.T) {
	wantCounts(t, runSeedsWhere(t, 12, hasNotes), "replays from a note", "elections by replicas")
}
