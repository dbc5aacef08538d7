// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"time"

	"margay.dev/broker/internal/clock/timetable"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
)

// ZoneRelease is the release of the IANA time zone database that is built in. See [Config.TimeZones].
func ZoneRelease() string { return timetable.ZoneRelease }

// ErrTimeZones is wrapped by the error of [New] if it cannot use [Config.TimeZones].
var ErrTimeZones = errors.New("cannot read time_zones")

func (c *Config) loadZones() (*timetable.Zones, error) {
	if c.TimeZones == "" {
		return new(timetable.Zones), nil
	}
	zones, release, err := timetable.NewerZones(os.DirFS(c.TimeZones))
	if err != nil {
		return nil, fmt.Errorf("%w %q: %w", ErrTimeZones, c.TimeZones, err)
	}
	if c.Logger != nil {
		c.Logger.Info("chose the time zones of schedules", "release", release, "built_in", timetable.ZoneRelease, "directory", c.TimeZones)
	}
	return zones, nil
}

// ScheduleRules lets a tool treat schedules as a broker does. It caches the time zones that it has loaded.
// The zero value is ready, and safe for concurrent use.
type ScheduleRules struct{ zones timetable.Zones }

// Zone returns the time zone with an IANA name.
func (r *ScheduleRules) Zone(name string) (*time.Location, error) { return r.zones.Load(name) }

// Check returns the reason why a broker with the default limits would refuse a schedule's settings, or
// nil. It accepts a cron expression that only a stored schedule may keep; see [ScheduleRules.Respell].
func (r *ScheduleRules) Check(name string, s *batch.ScheduleSettings) error {
	spec := timetable.Spec{Cron: s.Cron, Zone: s.Zone, Every: time.Duration(s.Every) * time.Microsecond}
	err := timetable.Check(spec, r.Zone, time.Now())
	if err != nil {
		if spec.Cron, err = r.Respell(s.Cron); err == nil {
			err = timetable.Check(spec, r.Zone, time.Now())
		}
	}
	if err != nil {
		return err
	}
	if err := shard.CheckScheduleMessage(name, s, batch.Limits{}); err != nil {
		return err
	}
	return nil
}

// Respell returns the form in which a broker stores a new cron expression, or its reason to refuse that.
func (*ScheduleRules) Respell(cron string) (string, error) { return timetable.Respell(cron) }

// Warning returns why a stored cron expression may not mean what its author meant, or "".
func (*ScheduleRules) Warning(cron string) string { return timetable.Warning(cron) }

// TicksAfter returns up to n ticks that follow a tick of a stored cron expression. It returns none if that is
// no tick by the built-in zone data.
func (r *ScheduleRules) TicksAfter(cron, zone string, tick time.Time, n int) (ticks []time.Time) {
	table, err := timetable.Parse(timetable.Spec{Cron: cron, Zone: zone}, r.Zone)
	if err != nil {
		return nil
	}
	location, _ := r.Zone(cmp.Or(zone, "UTC")) // Parse has loaded it
	next, ok := table.Next(tick.Add(-time.Second).In(location))
	if !next.Equal(tick) {
		return nil
	}
	for ok && len(ticks) < n {
		if next, ok = table.Next(next); ok {
			ticks = append(ticks, next)
		}
	}
	return ticks
}
