// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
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

// changesSchedules describes the grants that a change needs. The brokers check them.
const changesSchedules = token.Manage + " and " + token.Publish

// SchedulePath names a schedule.
type SchedulePath struct {
	LogPath
	Schedule string `path:"schedule" doc:"Name of the schedule" example:"nightly"`
}

// ScheduleWarningsQuery asks for the warnings that cost a further request to a broker.
type ScheduleWarningsQuery struct {
	Warnings bool `query:"warnings" doc:"Also warn of a schedule that no group selects"`
}

type getScheduleInput struct {
	SchedulePath
	ScheduleWarningsQuery
}

type listSchedulesInput struct {
	LogPath
	ScheduleWarningsQuery
	Limit  int    `query:"limit" default:"100" minimum:"1" maximum:"1000" doc:"Most schedules to return"`
	Cursor string `query:"cursor" doc:"The next of the previous page"`
}

// ScheduleSettings is the JSON form of a [client.ScheduleConfig].
type ScheduleSettings struct {
	Cron     string           `json:"cron,omitempty" doc:"Five fields, six with the seconds first, or a name such as @daily. Either this or every is required" example:"0 3 * * *"`
	Zone     string           `json:"zone,omitempty" doc:"IANA time zone of cron; the default is UTC" example:"Europe/Berlin"`
	Every    control.Duration `json:"every,omitempty" doc:"Interval between ticks, at least 100ms"`
	Value    any              `json:"value" required:"false" doc:"Of each message. A string is stored as its contents, and other JSON as written. Responses have a string"`
	Encoding string           `json:"encoding,omitempty" doc:"Of the value: text or base64"`
	Headers  []header         `json:"headers,omitempty"`
	TTL      control.Duration `json:"ttl,omitempty" doc:"Of each message"`
	Priority uint8            `json:"priority,omitempty" maximum:"9"`
}

type runScheduleInput struct {
	SchedulePath
	IdempotencyKey string `header:"Idempotency-Key" maxLength:"255" doc:"Repeats within the queue's dedup window push once"`
}

type scheduleSpec struct {
	Name string `json:"name" required:"false" doc:"Also the key of its messages. A POST requires it"`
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
	Warning string    `json:"warning,omitempty" doc:"Present in the response to a GET with warnings=true if no group selects the schedule's messages"`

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
		return operation{
			id: id, route: route, tag: "schedules", needs: token.Publish, manages: true,
			summary: summary, returns: bodies{jsonType: schedule{}},
		}
	}
	change := func(id, route, summary string) operation {
		o := op(id, route, summary)
		o.needs = changesSchedules
		return o
	}
	const unchanged = "The publish grant suffices if the schedule exists with these settings."
	list := op("list-schedules", "GET"+all, "List a queue's schedules by name")
	list.description, list.returns = "The consume or manage grant suffices too.", bodies{jsonType: scheduleList{}}
	register(g, list, listSchedules)
	register(g, op("get-schedule", "GET"+one, "Get a schedule"), getSchedule)

	create := change("create-schedule", "POST"+all, "Create a schedule, unless it exists with the settings in the body")
	create.description, create.takes = "The status is 409 if it exists, and its value or a setting in the body differs. "+unchanged, bodies{jsonType: scheduleSpec{}}
	registerUnconditional(g, create, func(ctx context.Context, c *call, _ *LogPath) error {
		name, cfg, err := parseSchedule(c.body)
		if err != nil {
			return err
		}
		r, err := c.schedule(name).Create(ctx, cfg)
		if err == nil {
			err = checkZeros(c.body, &r.ScheduleInfo)
		}
		return c.scheduleChanged(r, err)
	})
	set := change("set-schedule", "PUT"+one, "Create a schedule, or replace its settings")
	set.description, set.takes = unchanged, bodies{jsonType: scheduleSpec{}}
	registerUnconditional(g, set, setSchedule)

	registerUnconditional(g, change("pause-schedule", "POST"+one+"/pause", "Pause a schedule: stop its ticks"), func(ctx context.Context, c *call, in *SchedulePath) error {
		return c.scheduleChanged(c.schedule(in.Schedule).Pause(ctx))
	})
	registerUnconditional(g, change("resume-schedule", "POST"+one+"/resume", "Resume a schedule"), func(ctx context.Context, c *call, in *SchedulePath) error {
		return c.scheduleChanged(c.schedule(in.Schedule).Resume(ctx))
	})
	run := op("run-schedule", "POST"+one+"/run", "Push a schedule's message now")
	run.description, run.returns = "Without an Idempotency-Key, repeating a request whose outcome is unknown may push twice.", bodies{jsonType: scheduleRun{}}
	registerUnconditional(g, run, runSchedule)
	remove := change("delete-schedule", "DELETE"+one, "Delete a schedule")
	remove.returns = nil
	registerUnconditional(g, remove, deleteSchedule)
}

func (c *call) schedule(name string) *client.Schedule { return c.session.queue(c.log).Schedule(name) }

// registerUnconditional registers a change that refuses If-Match and If-None-Match instead of ignoring them.
func registerUnconditional[I any](g *Gateway, op operation, handle func(context.Context, *call, *I) error) {
	op.command = op.id != "run-schedule" // a run's key is a dedup id
	register(g, op, func(ctx context.Context, c *call, in *I) error {
		if c.hasConditions() {
			return badRequest("a schedule takes no If-Match or If-None-Match: a POST creates one only if it is missing")
		}
		return handle(ctx, c, in)
	})
}

func setSchedule(ctx context.Context, c *call, in *SchedulePath) error {
	cfg, err := parseNamedSchedule(c.body, in.Schedule)
	if err != nil {
		return err
	}
	return c.scheduleChanged(c.schedule(in.Schedule).Set(ctx, cfg))
}

// parseNamedSchedule parses the body of a request whose path names the schedule.
func parseNamedSchedule(body []byte, inPath string) (client.ScheduleConfig, error) {
	name, cfg, err := parseSchedule(body)
	if err != nil {
		return cfg, err
	}
	if name != "" && name != inPath {
		return cfg, badRequest("the body names the schedule %.80q, and the path %.80q", name, inPath)
	}
	return cfg, nil
}

func parseSchedule(body []byte) (name string, cfg client.ScheduleConfig, _ error) {
	if len(body) > maxScheduleBody {
		return "", cfg, code.New(code.TooLarge, "the schedule exceeds the limit of %d bytes", batch.MaxScheduleSettings)
	}
	var s scheduleSpec
	var value json.RawMessage
	s.Value = &value // the decoder fills the pointer, which keeps the JSON as written
	// The value is the caller's own JSON, which may repeat a name.
	err := decodeJSON(body, &s, jsontext.AllowDuplicateNames(true))
	if err != nil {
		return "", cfg, badRequest("the body is not a schedule: %.300s", err)
	}
	cfg = client.ScheduleConfig{Cron: s.Cron, Zone: s.Zone, Every: time.Duration(s.Every), TTL: time.Duration(s.TTL), Priority: s.Priority}
	if cfg.Value, err = scheduleValue(value, s.Encoding); err != nil {
		return "", cfg, badRequest("value: %w", err)
	}
	for _, h := range s.Headers {
		value, err := decodeBytes([]byte(h.Value), h.Encoding)
		if err != nil {
			return "", cfg, badRequest("header %.100q: %w", h.Key, err)
		}
		cfg.Headers = append(cfg.Headers, client.Header{Key: h.Key, Value: value})
	}
	return s.Name, cfg, nil
}

// checkZeros returns a conflict if a schedule has a setting that the body of a create gives as zero.
// [client.Schedule.Create] takes those for omitted.
func checkZeros(body []byte, have *client.ScheduleInfo) error {
	var given struct {
		TTL      *control.Duration `json:"ttl"`
		Priority *uint8            `json:"priority"`
	}
	_ = json.Unmarshal(body, &given) // parseSchedule has accepted it
	const conflict = "schedule %q already exists with different settings: %s is %v, not 0"
	switch cfg := &have.Config; {
	case given.TTL != nil && *given.TTL == 0 && cfg.TTL != 0:
		return code.New(code.Conflict, conflict, have.Name, "ttl", cfg.TTL)
	case given.Priority != nil && *given.Priority == 0 && cfg.Priority != 0:
		return code.New(code.Conflict, conflict, have.Name, "priority", cfg.Priority)
	}
	return nil
}

// scheduleValue returns the contents of a string, and other JSON as written.
func scheduleValue(value json.RawMessage, encoding string) ([]byte, error) {
	var text string
	switch {
	case len(value) == 0, json.Unmarshal(value, &text) == nil: // also null
		return decodeBytes([]byte(text), encoding)
	case encoding != "":
		return nil, errors.New("only a string has an encoding")
	}
	return value, nil
}

func (c *call) scheduleChanged(r client.ScheduleResult, err error) error {
	if err != nil {
		return err
	}
	return c.ok(viewSchedule(&r.ScheduleInfo))
}

func viewSchedule(x *client.ScheduleInfo) schedule {
	cfg := &x.Config
	v := schedule{
		Name: x.Name, Paused: x.Paused, Next: x.Next.UTC(), Last: x.Last.UTC(), Ticks: x.Ticks, Problem: x.Problem, Withheld: x.Withheld,
		Cron: cfg.Cron, Zone: cfg.Zone, Every: control.Duration(cfg.Every), Headers: viewHeaders(cfg.Headers),
		TTL: control.Duration(cfg.TTL), Priority: cfg.Priority,
	}
	v.Value, v.Encoding = encode(cfg.Value)
	return v
}

func listSchedules(ctx context.Context, c *call, in *listSchedulesInput) error {
	list, size := scheduleList{Items: []schedule{}}, 0
	queue := c.session.queue(c.log)
	warningOf := client.Internal.ScheduleWarnings(ctx, queue)
	for x, err := range queue.Schedules(ctx, in.Cursor) {
		if err != nil {
			return err
		}
		if n := len(list.Items); n == in.Limit || size >= maxPageBytes {
			list.Next = list.Items[n-1].Name
			break
		}
		v := viewSchedule(&x)
		if in.Warnings {
			v.Warning = warningOf(x.Name)
		}
		list.Items = append(list.Items, v)
		size += sizeOf(x.Name, x.Config.Value, x.Config.Headers)
	}
	return c.ok(list)
}

func getSchedule(ctx context.Context, c *call, in *getScheduleInput) error {
	x, err := c.schedule(in.Schedule).Info(ctx)
	if err != nil {
		return err
	}
	v := viewSchedule(&x)
	if in.Warnings {
		v.Warning = client.Internal.ScheduleWarnings(ctx, c.session.queue(c.log))(x.Name)
	}
	return c.ok(v)
}

func runSchedule(ctx context.Context, c *call, in *runScheduleInput) error {
	key, err := c.idempotencyKey()
	if err != nil {
		return err
	}
	var id client.MessageID
	if s := c.schedule(in.Schedule); key == "" {
		id, err = s.Run(ctx)
	} else {
		id, err = s.RunOnce(ctx, key)
	}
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
