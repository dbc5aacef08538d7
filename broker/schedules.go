// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"time"

	"margay.dev/broker/internal/timetable"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
)

// CheckSchedule returns the reason why a broker with the default limits would refuse a schedule's
// settings, or nil. It lets a tool find that before it changes anything.
func CheckSchedule(name string, s *batch.ScheduleSettings) error {
	spec := timetable.Spec{Cron: s.Cron, Zone: s.Zone, Every: time.Duration(s.Every) * time.Microsecond}
	if err := timetable.Check(spec, ScheduleZone, time.Now()); err != nil {
		return err
	}
	if err := shard.CheckScheduleMessage(name, s, batch.Limits{}); err != nil {
		return err
	}
	return nil
}

// ScheduleZone returns the time zone with an IANA name, by the data that schedules use.
func ScheduleZone(name string) (*time.Location, error) { return new(timetable.Zones).Load(name) }
