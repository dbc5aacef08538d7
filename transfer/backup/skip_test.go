// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"testing"
	"time"

	"margay.dev/controlplane/offsets"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func TestSkipOffsets(t *testing.T) {
	id, now := batch.LogID{1}, time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	floor := offsets.Floor(now)
	const age = 1_000_000
	for name, c := range map[string]struct {
		log              control.Log
		end, least, want uint64
	}{
		"ordinary":                     {control.Log{}, 7, 0, floor},
		"a minimum":                    {control.Log{}, floor, 100, floor + age + 100},
		"copy without an earlier skip": {control.Log{SkipTo: 2 * floor}, 7, 0, 2*floor + age},
		"importing":                    {control.Log{ImportSource: "cluster/topic"}, 7, 100, 0},
		"beyond the limit":             {control.Log{SkipTo: 1 << 60}, 1 << 60, 0, 1 << 60},
	} {
		c.log.ID, c.log.Tenant = id, control.DefaultTenant
		warned := false
		skip := Skip{
			Ends: map[batch.LogID]uint64{id: c.end}, AsOf: now.Add(-age * time.Microsecond), Least: c.least,
			Warn: func(string, ...any) { warned = true },
		}
		if got := skip.Apply([]control.Log{c.log}, now)[0].SkipTo; got != c.want {
			t.Errorf("%s: the log skips to %d, want %d", name, got, c.want)
		}
		if warned != (name == "beyond the limit") {
			t.Errorf("%s: a warning is %t", name, warned)
		}
	}
}
