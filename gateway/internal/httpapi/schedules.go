// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"time"

	"margay.dev/client"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// maxScheduleBody allows for JSON's longest escape of each byte of the largest schedule.
const maxScheduleBody = 8 * batch.MaxScheduleSettings

// SchedulePath names a schedule.
type SchedulePath struct {
	LogPath
	Schedule string `path:"schedule" doc:"Name of the schedule" example:"nightly"`
}

type listSchedulesInput struct {
	LogPath
	Limit  int    `query:"limit" default:"100" minimum:"1" maximum:"1000" doc:"Most schedules to return"`
	Cursor string `query:"cursor" doc:"The next of the previous page"`
}

// ScheduleSettings is the JSON form of a [client.ScheduleConfig].
type ScheduleSettings struct {
	Cron     string           `json:"cron,omitempty" doc:"Five fields, six with the seconds first, or a name such as @daily. Either this or every is required" example:"0 3 * * *"`
	Zone     string           `json:"zone,omitempty" doc:"IANA time zone of cron; the default is UTC" example:"Europe/Berlin"`
	Every    control.Duration `json:"every,omitempty" doc:"Interval between ticks, at least 100ms"`
	Value    string           `json:"value" required:"false" doc:"Of each message"`
	Encoding string           `json:"encoding,omitempty" doc:"Of the value: text or base64"`
	Headers  []header         `json:"headers,omitempty"`
	TTL      control.Duration `json:"ttl,omitempty" doc:"Of each message"`
	Priority uint8            `json:"priority,omitempty" maximum:"9"`
}

type scheduleSpec struct {
	Name string `json:"name" doc:"Also the key of its messages"`
	ScheduleSettings
}

type schedule struct {
	Name string `json:"name"`
	ScheduleSettings
	Paused  bool      `json:"paused"`
	Next    time.Time `json:"next,omitzero" doc:"The next tick; absent in a pause"`
	Last    time.Time `json:"last,omitzero" doc:"The latest tick that was pushed"`
	Ticks   uint64    `json:"ticks" doc:"Ticks pushed so far, without manual runs"`
	Problem string    `json:"problem,omitempty" doc:"Why ticks cannot be pushed"`

	Withheld bool `json:"withheld,omitempty" doc:"The value and the headers are left out, because the credential may not read the messages"`
}

type scheduleList struct {
	Items []schedule `json:"items" nullable:"false"`
	Next  string     `json:"next,omitempty" doc:"The cursor of the next page, if there is one"`
}

type scheduleRun struct {
	ID string `json:"id" doc:"SHARD/OFFSET of the message"`
}

func (g *Gateway) registerSchedules() {
	const all, one = " /queues/{name}/schedules", " /queues/{name}/schedules/{schedule}"
	op := func(id, route, summary string) operation {
		return operation{id: id, route: route, tag: "schedules", needs: token.Publish, summary: summary, returns: bodies{jsonType: schedule{}}}
	}
	list := op("list-schedules", "GET"+all, "List a queue's schedules by name")
	list.description, list.returns = "The consume or manage grant suffices too.", bodies{jsonType: scheduleList{}}
	register(g, list, listSchedules)
	register(g, op("get-schedule", "GET"+one, "Get a schedule"), getSchedule)

	create := op("create-schedule", "POST"+all, "Create a schedule, unless an identical one exists")
	create.description, create.takes = "The status is 409 if it exists with other settings.", bodies{jsonType: scheduleSpec{}}
	register(g, create, func(ctx context.Context, c *call, _ *LogPath) error {
		var spec scheduleSpec
		if err := parseSchedule(c.body, &spec); err != nil {
			return err
		}
		return storeSchedule(ctx, c, &spec.ScheduleSettings, c.schedule(spec.Name).Create)
	})
	set := op("set-schedule", "PUT"+one, "Create a schedule, or replace its settings")
	set.takes = bodies{jsonType: ScheduleSettings{}}
	register(g, set, func(ctx context.Context, c *call, in *SchedulePath) error {
		var settings ScheduleSettings
		if err := parseSchedule(c.body, &settings); err != nil {
			return err
		}
		return storeSchedule(ctx, c, &settings, c.schedule(in.Schedule).Set)
	})

	register(g, op("pause-schedule", "POST"+one+"/pause", "Stop a schedule's ticks"), func(ctx context.Context, c *call, in *SchedulePath) error {
		return c.scheduleChanged(c.schedule(in.Schedule).Pause(ctx))
	})
	register(g, op("resume-schedule", "POST"+one+"/resume", "Resume a schedule"), func(ctx context.Context, c *call, in *SchedulePath) error {
		return c.scheduleChanged(c.schedule(in.Schedule).Resume(ctx))
	})
	run := op("run-schedule", "POST"+one+"/run", "Push a schedule's message now")
	run.description, run.returns = "Repeating a request whose outcome is unknown may push twice.", bodies{jsonType: scheduleRun{}}
	register(g, run, runSchedule)
	remove := op("delete-schedule", "DELETE"+one, "Delete a schedule")
	remove.returns = nil
	register(g, remove, deleteSchedule)
}

func (c *call) schedule(name string) *client.Schedule { return c.session.queue(c.log).Schedule(name) }

func parseSchedule(body []byte, into any) error {
	if len(body) > maxScheduleBody {
		return code.New(code.TooLarge, "the schedule exceeds the limit of %d bytes", batch.MaxScheduleSettings)
	}
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return badRequest("the body is not a schedule: %.300s", err)
	}
	if len(bytes.TrimSpace(body[d.InputOffset():])) > 0 {
		return badRequest("the body continues after the schedule")
	}
	return nil
}

func storeSchedule(
	ctx context.Context, c *call, s *ScheduleSettings, store func(context.Context, client.ScheduleConfig) (client.ScheduleResult, error),
) error {
	value, err := decodeBytes([]byte(s.Value), s.Encoding)
	if err != nil {
		return badRequest("value: %w", err)
	}
	cfg := client.ScheduleConfig{
		Cron: s.Cron, Zone: s.Zone, Every: time.Duration(s.Every), Value: value, TTL: time.Duration(s.TTL), Priority: s.Priority,
	}
	for _, h := range s.Headers {
		value, err := decodeBytes([]byte(h.Value), h.Encoding)
		if err != nil {
			return badRequest("header %.100q: %w", h.Key, err)
		}
		cfg.Headers = append(cfg.Headers, client.Header{Key: h.Key, Value: value})
	}
	return c.scheduleChanged(store(ctx, cfg))
}

func (c *call) scheduleChanged(r client.ScheduleResult, err error) error {
	if err != nil {
		return err
	}
	return c.ok(viewSchedule(&r.ScheduleInfo))
}

func viewSchedule(x *client.ScheduleInfo) schedule {
	cfg := &x.Config
	v := schedule{Name: x.Name, Paused: x.Paused, Next: x.Next.UTC(), Last: x.Last.UTC(), Ticks: x.Ticks, Problem: x.Problem, Withheld: x.Withheld}
	v.ScheduleSettings = ScheduleSettings{
		Cron: cfg.Cron, Zone: cfg.Zone, Every: control.Duration(cfg.Every), Headers: viewHeaders(cfg.Headers),
		TTL: control.Duration(cfg.TTL), Priority: cfg.Priority,
	}
	v.Value, v.Encoding = encode(cfg.Value)
	return v
}

func listSchedules(ctx context.Context, c *call, in *listSchedulesInput) error {
	list, size := scheduleList{Items: []schedule{}}, 0
	for x, err := range c.session.queue(c.log).Schedules(ctx, in.Cursor) {
		if err != nil {
			return err
		}
		if n := len(list.Items); n == in.Limit || size >= maxPageBytes {
			list.Next = list.Items[n-1].Name
			break
		}
		list.Items = append(list.Items, viewSchedule(&x))
		size += sizeOf(x.Name, x.Config.Value, x.Config.Headers)
	}
	return c.ok(list)
}

func getSchedule(ctx context.Context, c *call, in *SchedulePath) error {
	x, err := c.schedule(in.Schedule).Info(ctx)
	if err != nil {
		return err
	}
	return c.ok(viewSchedule(&x))
}

func runSchedule(ctx context.Context, c *call, in *SchedulePath) error {
	id, err := c.schedule(in.Schedule).Run(ctx)
	if err != nil {
		return err
	}
	return c.ok(scheduleRun{id.String()})
}

func deleteSchedule(ctx context.Context, c *call, in *SchedulePath) error {
	if err := c.schedule(in.Schedule).Delete(ctx); err != nil {
		return err
	}
	c.writeHeader(http.StatusNoContent)
	return nil
}
