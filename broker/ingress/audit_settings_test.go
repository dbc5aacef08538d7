// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"testing"

	"margay.dev/wire/batch"
)

func TestSettingsTextPutsLossesFirstAndHidesKeys(t *testing.T) {
	s := batch.DefaultGroupSettings()
	s.Filter, s.DeleteAfter = &batch.KeyFilter{Keys: []string{"secret"}}, new(uint64(3600e6))
	s.Throttle = &batch.Throttle{Group: batch.ThrottleLimits{MaxRunning: 4}, Key: batch.ThrottleLimits{Rate: 5, Period: 1e6}}
	want := "delete_after=1h filter_parts=1 max_running=4 key_rate=5/1s max_attempts=10 order=none fair_keys=false " +
		"priority_age=1m dead_letter_expired=false max_dead_letters=10000 backoff=100ms+1s+5s+30s+1m"
	if got := settingsText(&s, batch.GroupAckWait); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	removals := batch.GroupSettings{Filter: &batch.KeyFilter{}, DeleteAfter: new(uint64), Throttle: &batch.Throttle{}}
	want = "delete_after=0s filter_parts=0 throttle=none backoff=none"
	if got := settingsText(&removals, ^batch.GroupBackoff); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
