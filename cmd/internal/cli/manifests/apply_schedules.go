// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/warn"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/manifest"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// readSchedules returns all schedules of a queue, within --timeout.
func (a *app) readSchedules(ctx context.Context, c *client.Client, l manifest.PlacedLog) (all []manifest.Schedule, _ error) {
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	for x, err := range c.Queue(l.FullName()).Schedules(ctx, "") {
		switch {
		case err != nil:
			return nil, err
		case x.Withheld: // a manifest without the value would erase it
			return nil, code.New(code.PermissionDenied, "the key may not read the value of schedule %s: grant it consume", x.Name)
		}
		all = append(all, manifest.ScheduleOf(x.Name, &x.Config))
	}
	return all, nil
}

// exportSchedules adds the schedules to the file's queues.
func (a *app) exportSchedules(ctx context.Context, t *connect.Target, f manifest.File) error {
	queues := f.Queues()
	if len(queues) == 0 {
		return nil
	}
	c, err := a.Conn.Connect(ctx, t)
	if err != nil {
		return err
	}
	defer c.Close()
	for _, l := range queues {
		if l.Schedules, err = a.readSchedules(ctx, c, l); err != nil {
			return fmt.Errorf("list the schedules of %s: %w", l.FullName(), err)
		}
	}
	return nil
}

// scheduleChange is the creation or update of a schedule.
type scheduleChange struct {
	control.DiffEntry
	queue, schedule string
	config          client.ScheduleConfig
}

// diffSchedules returns the changes that the file's schedules need.
func (a *app) diffSchedules(ctx context.Context, t *connect.Target, f manifest.File) (changes []scheduleChange, _ error) {
	queues := slices.DeleteFunc(f.Queues(), func(l manifest.PlacedLog) bool { return len(l.Schedules) == 0 })
	if len(queues) == 0 {
		return nil, nil
	}
	c, err := a.Conn.Connect(ctx, t)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	for _, l := range queues {
		stored, err := a.readSchedules(ctx, c, l)
		if err != nil && !errors.Is(err, code.NotFound) { // the queue may be new too
			return nil, fmt.Errorf("list the schedules of %s: %w", l.FullName(), err)
		}
		for i := range l.Schedules {
			x, err := a.diffSchedule(l.FullName(), stored, &l.Schedules[i])
			if err != nil {
				return nil, exit.Misuse("schedule %s: %w", x.Name, err)
			}
			if x.Action != "" {
				changes = append(changes, x)
			}
		}
	}
	return changes, nil
}

// diffSchedule compares a schedule with the stored ones, which are sorted. Without a difference, the
// result has no action.
func (a *app) diffSchedule(queue string, stored []manifest.Schedule, s *manifest.Schedule) (scheduleChange, error) {
	x := scheduleChange{Kind: "schedule", Name: queue + "/" + s.Name, queue: queue, schedule: s.Name}
	x.config, _ = s.Config() // checked when the file was read
	at, exists := slices.BinarySearchFunc(stored, s.Name, func(have manifest.Schedule, name string) int { return cmp.Compare(have.Name, name) })
	want := manifest.ScheduleOf(s.Name, &x.config)
	if !exists || stored[at].Cron != want.Cron { // as in the broker, a stored expression keeps its meaning
		respelled, err := a.schedules.Respell(want.Cron)
		if err != nil {
			return x, err
		}
		if respelled != want.Cron { // the file may be the export of a stored expression that means something else
			x.Fields = []string{fmt.Sprintf("cron: %q means %q", want.Cron, respelled)}
		}
		want.Cron, x.config.Cron = respelled, respelled
	}
	if !exists {
		x.Action = "create"
		want.Bytes, want.Headers = manifest.Bytes{}, nil // they may be long or secret
		x.Fields = append(x.Fields, newSettings(manifest.Schedule{Name: s.Name}, want)...)
		return x, nil
	}
	if x.Fields = changedSettings(stored[at], want); len(x.Fields) > 0 {
		x.Action = "update"
	}
	return x, nil
}

func (a *app) applySchedules(ctx context.Context, t *connect.Target, changes []scheduleChange) error {
	if len(changes) == 0 {
		return nil
	}
	c, err := a.Conn.Connect(ctx, t) // only now, so that the brokers are asked for a catalog with the new queues
	if err != nil {
		return appliedInPart(err)
	}
	defer c.Close()
	for i := range changes {
		x := &changes[i]
		if _, err := c.Queue(x.queue).Schedule(x.schedule).Set(ctx, x.config); err != nil {
			return appliedInPart(fmt.Errorf("%s schedule %s: %w", x.Action, x.Name, err))
		}
	}
	// Only now, because a script parses the standard error of a failure as one JSON object.
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	for i := range changes {
		x := &changes[i]
		warn.OfCron(a.Terminal, &a.schedules, x.queue, x.schedule, x.config.Cron)
		warn.IfUnselected(ctx, a.Terminal, c.Queue(x.queue), x.queue, x.schedule)
	}
	return nil
}
