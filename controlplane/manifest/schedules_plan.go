// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// listSchedules lists the schedules of each queue, and stops at the first failure. If mayBeNew is set, a queue
// that does not exist has no schedules.
func (c Cluster) listSchedules(ctx context.Context, queues []Log, mayBeNew bool) ([][]control.ScheduleManifest, error) {
	if len(queues) == 0 { // the caller may have no address of a broker
		return nil, nil
	}
	schedules := make([][]control.ScheduleManifest, len(queues))
	var missing []Log
	err := c.WithClient(ctx, func(ctx context.Context, brokers *client.Client) (err error) {
		for i, l := range queues {
			schedules[i], err = c.schedulesOf(ctx, brokers.Queue(l.FullName()))
			if mayBeNew && errors.Is(err, code.NotFound) {
				missing = append(missing, l)
			} else if err != nil {
				return fmt.Errorf("list the schedules of %s: %w", l.FullName(), err)
			}
			wait.Progress(ctx)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	// Brokers check no grant on a queue that is missing, and may report one as missing if the caller has no grant on
	// it. A listing of groups checks the grant first. It accepts manage, which a new schedule needs anyway.
	if _, err := c.listGroups(ctx, missing, true); err != nil {
		return nil, fmt.Errorf("check the grants to list the schedules: %w", err)
	}
	return schedules, nil
}

func (c Cluster) schedulesOf(ctx context.Context, q *client.Queue) (all []control.ScheduleManifest, _ error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	for x, err := range q.Schedules(ctx, "") {
		switch {
		case err != nil:
			return nil, err
		case x.Withheld: // a manifest without the value would erase it
			return nil, code.New(code.PermissionDenied, "the key may not read the value of schedule %s: grant it consume", x.Name)
		}
		all = append(all, scheduleOf(x.Name, &x.Config))
	}
	return all, nil
}

// exportSchedules adds the schedules to the queues of m.
func (c Cluster) exportSchedules(ctx context.Context, m control.Manifest) error {
	queues := logsWhere(m, Log.canHaveSchedules)
	stored, err := c.listSchedules(ctx, queues, false)
	for i, schedules := range stored {
		queues[i].Schedules = schedules
	}
	return err
}

// ScheduleChange is the creation or update of a schedule.
type ScheduleChange struct {
	control.DiffEntry
	Queue    string // full name of the queue
	Schedule string
	config   client.ScheduleConfig
}

// addSchedules adds the changes that the file's schedules need.
func (p *Plan) addSchedules(ctx context.Context, f File) error {
	queues := logsWhere(f.Manifest, func(l Log) bool { return len(l.Schedules) > 0 })
	stored, err := p.cluster.listSchedules(ctx, queues, true)
	if err != nil {
		return err
	}
	for i, l := range queues {
		for j := range l.Schedules {
			x, err := diffSchedule(f.rules, l.FullName(), stored[i], &l.Schedules[j])
			if err != nil {
				return &Error{Invalid, fmt.Errorf("schedule %s: %w", x.Name, err)}
			}
			if x.Action == "" {
				continue
			}
			p.Schedules, p.Diff.Changes = append(p.Schedules, x), append(p.Diff.Changes, x.DiffEntry)
			if text := f.rules.Warning(x.config.Cron); text != "" {
				p.Diff.Warnings = append(p.Diff.Warnings, fmt.Sprintf("schedule %s of %s: %s", x.Schedule, x.Queue, text))
			}
		}
	}
	return nil
}

// diffSchedule compares a schedule with the stored ones, which are sorted. Without a difference, the
// result has no action.
func diffSchedule(rules ScheduleRules, queue string, stored []control.ScheduleManifest, s *control.ScheduleManifest) (ScheduleChange, error) {
	x := ScheduleChange{Kind: "schedule", Name: queue + "/" + s.Name, Queue: queue, Schedule: s.Name}
	x.config, _ = configOf(s) // checked when the file was read
	at, exists := slices.BinarySearchFunc(stored, s.Name, func(have control.ScheduleManifest, name string) int { return cmp.Compare(have.Name, name) })
	want := scheduleOf(s.Name, &x.config)
	if !exists || stored[at].Cron != want.Cron { // as in the broker, a stored expression keeps its meaning
		respelled, err := rules.Respell(want.Cron)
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
		want.EncodedValue, want.Headers = control.EncodedValue{}, nil // they may be long or secret
		x.Fields = append(x.Fields, newSettings(control.ScheduleManifest{Name: s.Name}, want)...)
		return x, nil
	}
	if x.Fields = changedSettings(stored[at], want); len(x.Fields) > 0 {
		x.Action = "update"
	}
	return x, nil
}

func (p *Plan) applySchedules(ctx context.Context) error {
	if len(p.Schedules) == 0 {
		return nil
	}
	// It connects only now, so that the brokers are asked for a catalog with the new queues.
	return p.cluster.WithClient(ctx, func(ctx context.Context, brokers *client.Client) error {
		for i := range p.Schedules {
			x := &p.Schedules[i]
			if _, err := brokers.Queue(x.Queue).Schedule(x.Schedule).Set(ctx, x.config); err != nil {
				return fmt.Errorf("%s schedule %s: %w", x.Action, x.Name, err)
			}
			p.changed = true
			wait.Progress(ctx)
		}
		return nil
	})
}
