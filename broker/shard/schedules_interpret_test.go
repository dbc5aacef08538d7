// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"testing"

	"margay.dev/wire/batch"
)

func TestDeclaringAnEarlierReleasesExpressionChangesNothing(t *testing.T) {
	for _, cron := range []string{"0 12 * * ? *", "0 0 * * fri-tue/2", "0 0 1-7 * */7", "0 0 */2 * mon"} {
		for _, op := range []ScheduleOp{ScheduleCreate, ScheduleUpdate, ScheduleSet} {
			stored := batch.ScheduleSettings{Cron: cron}
			ev := &ChangeSchedule{Op: op, Settings: batch.ScheduleSettings{Cron: cron + " "}}
			if err := interpret(ev, &stored); err != nil || len(differingSettings(&stored, &ev.Settings)) > 0 {
				t.Errorf("operation %d on %q: got %q, %v", op, cron, ev.Settings.Cron, err)
			}
		}
	}
}
