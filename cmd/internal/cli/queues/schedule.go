// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/publish"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/cmd/internal/cli/warn"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func (a *app) scheduleCommand() *cobra.Command {
	return command.ParentOf(&cobra.Command{
		Use:   "schedule",
		Short: "Push a message onto a queue again and again, by a cron expression or an interval",
		Long: `A schedule pushes a message at each of its ticks, exactly once and never early. The broker does so
without any client. After an outage it pushes only the latest tick that it has missed.

The message's key is the schedule's name. Its headers margay-schedule and margay-tick hold that name
and the time at which it was due.`,
		Example: `  margay schedule create reports nightly daily --cron '0 3 * * *' --zone Europe/Berlin
  margay schedule list reports`,
	},
		a.scheduleCreateCommand(), a.scheduleListCommand(), a.scheduleInfoCommand(), a.scheduleUpdateCommand(),
		a.scheduleAction("pause", "Stop a schedule's ticks", a.changeSchedule("is paused", (*client.Schedule).Pause)),
		a.scheduleAction("resume", "Resume a schedule, without the ticks of its pause", a.changeSchedule("is running", (*client.Schedule).Resume)),
		a.scheduleAction("run", "Push a schedule's message now, in addition to its ticks", a.runSchedule),
		a.scheduleAction("delete", "Delete a schedule; its messages stay in the queue", a.deleteSchedule))
}

// scheduleFunc is the work of a command on one schedule.
type scheduleFunc func(ctx context.Context, q *queued, s *client.Schedule) error

// withSchedule runs do on a schedule, within --timeout.
func (a *app) withSchedule(cmd *cobra.Command, args []string, do scheduleFunc) error {
	if !wire.ValidName(args[1]) {
		return exit.Misuse("schedule name %q: want %s", args[1], wire.NameRule)
	}
	return a.queueWithin(cmd, args[0], func(ctx context.Context, q *queued) error {
		err := do(ctx, q, q.Schedule(args[1]))
		if err == nil {
			return nil
		}
		f := &exit.Error{Err: fmt.Errorf("schedule %s of %s: %w", args[1], q.name, err)}
		switch {
		case errors.Is(err, code.Conflict):
			f.Do = "change it with `margay schedule update " + q.name + " " + args[1] + "`, or choose another name"
		case errors.Is(err, code.NotFound):
			if _, gone := q.c.Info(ctx, q.full); gone != nil {
				return q.about(gone)
			}
			f.Do = "list the schedules with `margay schedule list " + q.name + "`"
		}
		return f
	})
}

func (a *app) scheduleAction(name, short string, do scheduleFunc) *cobra.Command {
	return &cobra.Command{
		Use:               name + " QUEUE NAME",
		Short:             short,
		Example:           "  margay schedule " + name + " reports nightly\n  margay schedule " + name + " shop/reports nightly --output json",
		Args:              cobra.ExactArgs(2),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteLogs(control.PresetQueue),
		RunE:              func(cmd *cobra.Command, args []string) error { return a.withSchedule(cmd, args, do) },
	}
}

// scheduleFlags are the settings of a schedule, except its value.
type scheduleFlags struct {
	cron, zone string
	every, ttl command.Duration
	priority   uint8
	headers    []string
	parsed     []client.Header // set by check
}

func (f *scheduleFlags) define(flags *pflag.FlagSet) {
	flags.StringVar(&f.cron, "cron", "", "cron expression, such as '0 3 * * *' or @daily; a sixth field in front holds the seconds")
	flags.StringVar(&f.zone, "zone", "", "IANA time zone of --cron, such as Europe/Berlin; a new schedule has UTC")
	flags.Var(&f.every, "every", "interval between ticks, such as 5m; at least 100ms")
	flags.StringArrayVar(&f.headers, "header", nil, "header of each message as NAME=VALUE; may be repeated")
	flags.Var(&f.ttl, "ttl", "time to live of each message, from its tick; 0s means no expiry")
	flags.Uint8Var(&f.priority, "priority", 0, "priority of each message, 0 to 9")
}

// check refuses what is wrong whatever the schedule is now.
func (f *scheduleFlags) check(flags *pflag.FlagSet) (err error) {
	switch {
	case flags.Changed("every") && (flags.Changed("cron") || flags.Changed("zone")):
		return exit.Misuse("--every cannot be used with --cron or --zone")
	case f.priority > batch.MaxPriority:
		return exit.Misuse("--priority %d: want 0 to %d", f.priority, batch.MaxPriority)
	}
	f.parsed, err = publish.ParseHeaders(f.headers...)
	return err
}

// apply changes the settings that the command line gives.
func (f *scheduleFlags) apply(flags *pflag.FlagSet, args []string, cfg *client.ScheduleConfig) {
	flags.Visit(func(flag *pflag.Flag) {
		switch flag.Name {
		case "cron":
			cfg.Cron, cfg.Every = f.cron, 0
		case "every":
			cfg.Cron, cfg.Zone, cfg.Every = "", "", time.Duration(f.every)
		case "zone":
			cfg.Zone = f.zone
		case "header":
			cfg.Headers = f.parsed
		case "ttl":
			cfg.TTL = time.Duration(f.ttl)
		case "priority":
			cfg.Priority = f.priority
		}
	})
	if len(args) > 2 {
		cfg.Value = []byte(args[2])
	}
}

// checkZeros returns a conflict if a schedule has a setting that the command line gives as zero.
// [client.Schedule.Create] takes those for omitted.
func (f *scheduleFlags) checkZeros(flags *pflag.FlagSet, have *client.ScheduleConfig) error {
	switch {
	case flags.Changed("ttl") && f.ttl == 0 && have.TTL != 0:
		return code.New(code.Conflict, "it already exists with the ttl %v", have.TTL)
	case flags.Changed("priority") && f.priority != have.Priority:
		return code.New(code.Conflict, "it already exists with the priority %d", have.Priority)
	}
	return nil
}

func (a *app) scheduleCreateCommand() *cobra.Command {
	var set scheduleFlags
	cmd := &cobra.Command{
		Use:     "create QUEUE NAME VALUE",
		Aliases: []string{"add"},
		Short:   "Create a schedule, unless it exists with the given settings",
		Long: `Create a schedule that pushes VALUE, by --cron or --every. Creating it again with the same settings
changes nothing, and omitted settings are not compared. The output shows the next ticks.

If daylight saving time skips the time of a tick, the tick comes at the change. If it repeats that
time, the tick comes the first time only. An expression that matches every hour keeps its pace.`,
		Example: `  margay schedule create reports nightly daily --cron '0 3 * * *' --zone Europe/Berlin
  margay schedule create jobs sweep '{"task":"sweep"}' --every 5m --ttl 5m`,
		Args:              quotedCron(cobra.ExactArgs(3)),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteLogs(control.PresetQueue),
		RunE: func(cmd *cobra.Command, args []string) error {
			flags := cmd.Flags()
			if !flags.Changed("cron") && !flags.Changed("every") {
				return exit.Misuse("--cron or --every is required")
			}
			if err := set.check(flags); err != nil {
				return err
			}
			var cfg client.ScheduleConfig
			set.apply(flags, args, &cfg)
			create := func(s *client.Schedule, ctx context.Context) (client.ScheduleResult, error) {
				r, err := s.Create(ctx, cfg)
				if err != nil {
					return r, err
				}
				return r, set.checkZeros(flags, &r.Config)
			}
			return a.withSchedule(cmd, args, a.changeSchedule("is ready", create))
		},
	}
	set.define(cmd.Flags())
	return cmd
}

func (a *app) scheduleUpdateCommand() *cobra.Command {
	var set scheduleFlags
	cmd := &cobra.Command{
		Use:   "update QUEUE NAME [VALUE]",
		Short: "Change a schedule's timetable or message",
		Long: `Change the given settings of a schedule, and keep the others. --header replaces all headers. A new
--cron or --zone applies from now. A new --every counts from the last tick.`,
		Example: `  margay schedule update reports nightly --cron '30 4 * * *'
  margay schedule update reports nightly weekly`,
		Args:              quotedCron(cobra.RangeArgs(2, 3)),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteLogs(control.PresetQueue),
		RunE: func(cmd *cobra.Command, args []string) error {
			flags, given := cmd.Flags(), len(args) > 2
			cmd.LocalFlags().VisitAll(func(f *pflag.Flag) { given = given || f.Changed })
			if !given {
				return exit.Misuse("nothing to change: give a value or a setting")
			}
			if err := set.check(flags); err != nil {
				return err
			}
			update := func(s *client.Schedule, ctx context.Context) (client.ScheduleResult, error) {
				have, err := s.Info(ctx)
				if err != nil {
					return client.ScheduleResult{}, err
				}
				if have.Withheld { // the broker would not take an empty value for a change
					return client.ScheduleResult{}, code.New(code.PermissionDenied,
						"an update keeps the value and the headers, which this key may not read: grant it consume and manage, or delete the schedule and create it again")
				}
				want := have.Config
				set.apply(flags, args, &want)
				return s.Change(ctx, have.Config, want)
			}
			return a.withSchedule(cmd, args, a.changeSchedule("was updated", update))
		},
	}
	set.define(cmd.Flags())
	return cmd
}

// shownTicks is the number of ticks after the next one that a change prints, so that its author can check a
// cron expression.
const shownTicks = 4

// changeSchedule returns the work of a command that changes a schedule and prints the result.
func (a *app) changeSchedule(done string, change func(*client.Schedule, context.Context) (client.ScheduleResult, error)) scheduleFunc {
	return func(ctx context.Context, q *queued, s *client.Schedule) error {
		r, err := change(s, ctx)
		if err != nil {
			return err
		}
		text := fmt.Sprintf("schedule %s of %s %s: %s", a.Bold(r.Name), q.name, done, timetableText(&r.Config))
		if !r.Next.IsZero() {
			text += ", next at " + a.tickText(r.Next, &r.Config)
		}
		warn.OfCron(a.Terminal, &a.schedules, q.name, r.Name, r.Config.Cron)
		if !r.Paused {
			warn.IfUnselected(ctx, a.Terminal, q.Queue, q.name, r.Name)
		}
		if err := a.PrintOutcome(viewSchedule(&r.ScheduleInfo), r.Name, text); err != nil || a.Format() != output.Text {
			return err
		}
		for _, tick := range a.schedules.TicksAfter(r.Config.Cron, r.Config.Zone, r.Next, shownTicks) {
			if err := a.Line("  then %s %s", tick.Format("Mon"), a.tickText(tick, &r.Config)); err != nil {
				return err
			}
		}
		return nil
	}
}

func (a *app) runSchedule(ctx context.Context, q *queued, s *client.Schedule) error {
	id, err := s.Run(ctx)
	if err != nil {
		return err
	}
	warn.IfUnselected(ctx, a.Terminal, q.Queue, q.name, s.Name())
	return a.PrintOutcome(map[string]string{"schedule": s.Name(), "id": id.String()}, id.String(), fmt.Sprintf("%s message %s", a.Bold(q.name), id))
}

func (a *app) deleteSchedule(ctx context.Context, q *queued, s *client.Schedule) error {
	if err := s.Delete(ctx); err != nil {
		return err
	}
	text := fmt.Sprintf("schedule %s of %s was deleted", a.Bold(s.Name()), q.name)
	return a.PrintOutcome(map[string]string{"queue": q.full, "deleted": s.Name()}, s.Name(), text)
}

func (a *app) scheduleInfoCommand() *cobra.Command {
	cmd := a.scheduleAction("info", "Show a schedule's settings and ticks", func(ctx context.Context, q *queued, s *client.Schedule) error {
		x, err := s.Info(ctx)
		warn.OfCron(a.Terminal, &a.schedules, q.name, x.Name, x.Config.Cron)
		switch {
		case err != nil:
			return err
		case a.Format() != output.Text:
			return a.PrintOutcome(viewSchedule(&x), x.Name, "")
		}
		warn.IfUnselected(ctx, a.Terminal, q.Queue, q.name, x.Name)
		value := output.Show(x.Config.Value)
		if x.Withheld {
			value = "(withheld, like the headers: this key may not read the queue)"
		}
		rows := [][]string{
			{"when", timetableText(&x.Config)},
			{"state", scheduleState(&x)},
			{"next", a.tickText(x.Next, &x.Config)},
			{"last", a.tickText(x.Last, &x.Config)},
			{"ticks", strconv.FormatUint(x.Ticks, 10)},
			{"value", value},
			{"ttl", cmp.Or(durationText(x.Config.TTL), "-")},
			{"priority", strconv.Itoa(int(x.Config.Priority))},
		}
		for _, h := range x.Config.Headers {
			rows = append(rows, []string{"header", output.Show([]byte(h.Key)) + "=" + output.Show(h.Value)})
		}
		return a.Table([]string{"schedule", x.Name}, rows)
	})
	cmd.Annotations = nil // it only reads
	return cmd
}

// scheduleView is a schedule in JSON.
type scheduleView struct {
	Name     string               `json:"name"`
	Cron     string               `json:"cron,omitempty"`
	Zone     string               `json:"zone,omitempty"`
	Every    string               `json:"every,omitempty"`
	Value    string               `json:"value"`
	Encoding string               `json:"encoding"`
	Headers  []records.HeaderView `json:"headers"`
	TTL      string               `json:"ttl,omitempty"`
	Priority uint8                `json:"priority"`
	Paused   bool                 `json:"paused"`
	Next     time.Time            `json:"next,omitzero"`
	Last     time.Time            `json:"last,omitzero"`
	Ticks    uint64               `json:"ticks"`
	Problem  string               `json:"problem,omitempty"`
	Withheld bool                 `json:"withheld,omitempty"`
}

func viewSchedule(x *client.ScheduleInfo) scheduleView {
	cfg := &x.Config
	v := scheduleView{
		Name: x.Name, Cron: cfg.Cron, Zone: cfg.Zone, Every: durationText(cfg.Every), TTL: durationText(cfg.TTL), Priority: cfg.Priority,
		Headers: records.ViewRecord(&client.Record{Headers: cfg.Headers}).Headers,
		Paused:  x.Paused, Next: x.Next.UTC(), Last: x.Last.UTC(), Ticks: x.Ticks, Problem: x.Problem, Withheld: x.Withheld,
	}
	v.Value, v.Encoding = output.Encode(cfg.Value)
	return v
}

// durationText formats a duration, and zero as the empty string.
func durationText(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return control.Duration(d).String()
}

func timetableText(cfg *client.ScheduleConfig) string {
	if cfg.Cron == "" {
		return "every " + durationText(cfg.Every)
	}
	return output.Show([]byte(cfg.Cron)) + " in " + cmp.Or(cfg.Zone, "UTC")
}

// tickText formats a tick in the zone of its cron expression, or else in local time.
func (a *app) tickText(tick time.Time, cfg *client.ScheduleConfig) string {
	if tick.IsZero() {
		return "-"
	}
	if zone, err := a.schedules.Zone(cmp.Or(cfg.Zone, "UTC")); err == nil && cfg.Cron != "" {
		tick = tick.In(zone)
	}
	return tick.Format(time.DateTime + " MST")
}

func scheduleState(x *client.ScheduleInfo) string {
	switch {
	case x.Paused:
		return "paused"
	case x.Problem != "":
		return "waiting: " + x.Problem
	}
	return "running"
}

// quotedCron explains the surplus arguments that a shell makes of a cron expression without quotes.
func quotedCron(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		err := check(cmd, args)
		cron := cmd.Flag("cron")
		if err == nil || !cron.Changed || strings.ContainsAny(cron.Value.String(), " @") {
			return err
		}
		return &exit.Error{Err: err, Do: "put the cron expression in quotes, as in --cron '0 3 * * *'"}
	}
}
