// SPDX-License-Identifier: Apache-2.0

package batch_test

import (
	"math"
	"strings"
	"testing"

	"margay.dev/wire/batch"
)

func TestThrottleBounds(t *testing.T) {
	const second, hour, year = 1_000_000, 3_600_000_000, 365 * 24 * 3_600_000_000
	for limits, refused := range map[batch.ThrottleLimits]string{
		{}:                                "",
		{MaxRunning: 1_000_000}:           "",
		{MaxRunning: 1_000_001}:           "max_running",
		{Rate: 1, Period: hour}:           "",
		{Rate: 1, Period: hour + 1}:       "rate",
		{Rate: 1_000_000, Period: second}: "",
		{Rate: 1_000_001, Period: second}: "rate",
		{Rate: 1, Period: 1000}:           "",
		{Rate: 1, Period: 999}:            "rate",
		{Rate: 1}:                         "rate",
		{Period: second}:                  "rate",
		{Burst: 1}:                        "burst",

		{Rate: math.MaxUint32, Period: year}:           "",
		{Rate: math.MaxUint32, Period: math.MaxUint64}: "rate",
		{Rate: 1, Period: second, Burst: 1_000_000}:    "",
		{Rate: 1, Period: second, Burst: 1_000_001}:    "burst",
	} {
		for prefix, throttle := range map[string]batch.Throttle{"": {Group: limits}, "key_": {Key: limits}} {
			s := batch.DefaultGroupSettings()
			s.Throttle = &throttle
			err := s.Validate()
			if (err != nil) != (refused != "") || (err != nil && !strings.Contains(err.Error(), "throttle's "+prefix+refused)) {
				t.Errorf("%+v: got %v, want a refusal of %q", throttle, err, refused)
			}
		}
	}
}
