// SPDX-License-Identifier: Apache-2.0

package tierrecover

import (
	"testing"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
)

func TestFormatOfEntry(t *testing.T) {
	outcomes := func(last batch.CallState) batch.Outcomes {
		return batch.Outcomes{Rows: []batch.Outcome{{State: batch.CallReplied}, {Offset: 1, State: last}}}
	}
	for _, c := range []struct {
		entry batch.Entry
		want  control.Format
	}{
		{batch.Group{}, 0},
		{batch.Verdict{}, 0},
		{batch.Group{Settings: batch.GroupSettings{Filter: &batch.KeyFilter{}}}, 7},
		{batch.Calls{}, 7},
		{batch.Reply{}, 7},
		{outcomes(batch.CallLost), 7},
		{batch.Group{Settings: batch.GroupSettings{Filter: &batch.KeyFilter{}, DeleteAfter: new(uint64(1))}}, 8},
		{batch.Reply{ErrorType: "Timeout"}, 8},
		{outcomes(batch.CallErrored), 8},
		{batch.Dropped{}, 8},
		{batch.Group{Settings: batch.GroupSettings{DeleteAfter: new(uint64(1)), Throttle: &batch.Throttle{Key: batch.ThrottleLimits{MaxRunning: 1}}}}, 9},
		{batch.Skipped{}, 8},
	} {
		if got := formatOfEntry(c.entry); got != c.want {
			t.Errorf("%T%+[1]v needs format version %d, want %d", c.entry, got, c.want)
		}
	}
}

func TestEarlierControlPlaneGetsOnlyHistoriesThatItsReleaseReads(t *testing.T) {
	earlier := preparation{order: &brokerapi.Preparation{}}
	if err := earlier.checkFormat(&history{format: control.FormatCalls}); err != nil {
		t.Error(err)
	}
	if earlier.checkFormat(&history{format: control.FormatTemporaryGroups}) == nil {
		t.Error("a control plane that raises no version may recover a temporary group")
	}
}
