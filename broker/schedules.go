// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"time"

	"margay.dev/broker/internal/timetable"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
)

// ZoneRelease is the release of the IANA time zone database that schedules use.
func ZoneRelease() string { return timetable.ZoneRelease }

// ScheduleRules lets a tool treat schedules as a broker does. It caches the time zones that it has loaded.
// The zero value is ready, and safe for concurrent use.
type ScheduleRules struct{ zones timetable.Zones }

// Zone returns the time zone with an IANA name.
func (r *ScheduleRules) Zone(name string) (*time.Location, error) { return r.zones.Load(name) }

// Check returns the reason why a broker with the default limits would refuse a schedule's settings, or
// nil.
func (r *ScheduleRules) Check(name string, s *batch.ScheduleSettings) error {
	spec := timetable.Spec{Cron: s.Cron, Zone: s.Zone, Every: time.Duration(s.Every) * time.Microsecond}
	if err := timetable.Check(spec, r.Zone, time.Now()); err != nil {
		return err
	}
	if err := shard.CheckScheduleMessage(name, s, batch.Limits{}); err != nil {
		return err
	}
	return nil
}
