// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// A patch changes the settings that its body names, and no others. Its handler reads the current
// settings, and passes them to the client's Change with a patched copy. The broker then applies only
// the differences, so a change that arrives between the read and the write is kept.

// maxGroupPatch is the control plane's limit for a PUT of the same settings, in bytes.
const maxGroupPatch = 64 << 10

func (g *Gateway) registerPatches() {
	const keeps = "Omitted settings keep their values, also if another request changes them concurrently. null restores a default."
	register(g, operation{
		id: "update-group-settings", route: "PATCH /queues/{name}/groups/{group}/settings", tag: "messages", needs: token.Consume, manages: true,
		summary: "Change some of a group's settings", description: keeps + " The manage grant suffices too.",
		takes: bodies{jsonType: control.GroupSettings{}}, command: true,
	}, patchGroup)
	registerUnconditional(g, operation{
		id: "update-schedule", route: "PATCH /queues/{name}/schedules/{schedule}", tag: "schedules", needs: changesSchedules, manages: true,
		summary: "Change some of a schedule's settings", description: keeps + " The credential must be allowed to read the value.",
		takes: bodies{jsonType: scheduleSpec{}}, returns: bodies{jsonType: schedule{}},
	}, patchSchedule)
}

// patchedFields returns the names of a JSON object's fields, sorted.
func patchedFields(body []byte) ([]string, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(body, &fields); err != nil || fields == nil {
		return nil, badRequest("the body must be one JSON object with the settings to change")
	}
	return slices.Sorted(maps.Keys(fields)), nil
}

func patchGroup(ctx context.Context, c *call, in *GroupPath) error {
	if c.hasConditions() {
		return badRequest("a group takes no If-Match or If-None-Match")
	}
	if len(c.body) > maxGroupPatch {
		return code.New(code.TooLarge, "the settings exceed the limit of %d bytes", maxGroupPatch)
	}
	fields, err := patchedFields(c.body)
	if err != nil {
		return err
	}
	patch, err := parseGroupSettings(c.body)
	if err != nil {
		return err
	}
	group := c.session.queue(c.log).Group(in.Group)
	current, err := group.Info(ctx)
	if err != nil {
		return err
	}
	want := current.Config.Document()
	if err := want.Patch(patch, fields); err != nil {
		return err
	}
	if err := group.Change(ctx, current.Config, client.GroupConfigOf(want)); err != nil {
		return err
	}
	if warnings := patch.Filter.WildcardWarnings(); len(warnings) > 0 {
		c.w.Header().Set(control.WarningHeader, warnings[0])
	}
	c.writeHeader(http.StatusNoContent)
	return nil
}

func parseGroupSettings(body []byte) (*control.GroupSettings, error) {
	var s control.GroupSettings
	if err := decodeJSON(body, &s); err != nil {
		return nil, badRequest("the body is not a group's settings: %.300s", err)
	}
	return &s, nil
}

func patchSchedule(ctx context.Context, c *call, in *SchedulePath) error {
	patch, err := parseNamedSchedule(c.body, in.Schedule)
	if err != nil {
		return err
	}
	fields, err := patchedFields(c.body)
	if err != nil {
		return err
	}
	s := c.schedule(in.Schedule)
	current, err := s.Info(ctx)
	if err != nil {
		return err
	}
	if current.Withheld {
		// The broker would not take an empty value for a change.
		return code.New(code.PermissionDenied, "change schedule %q: the credential may not read its value; "+
			"add the consume or subscribe grant, or replace all settings with PUT", in.Schedule)
	}
	want, err := patchedSchedule(current.Config, &patch, fields)
	if err != nil {
		return err
	}
	return c.scheduleChanged(s.Change(ctx, current.Config, want))
}

// patchedSchedule returns cfg with the named fields of patch.
func patchedSchedule(cfg client.ScheduleConfig, patch *client.ScheduleConfig, fields []string) (client.ScheduleConfig, error) {
	// A schedule has one kind of timetable. This comes first, so that a patch with both is refused.
	if patch.Cron != "" {
		cfg.Every = 0
	}
	if patch.Every != 0 {
		cfg.Cron, cfg.Zone = "", ""
	}
	for _, field := range fields {
		switch field {
		case "name": // it equals the path's
		case "cron":
			cfg.Cron = patch.Cron
		case "zone":
			cfg.Zone = patch.Zone
		case "every":
			cfg.Every = patch.Every
		case "value":
			cfg.Value = patch.Value
		case "encoding":
			if !slices.Contains(fields, "value") {
				return cfg, badRequest("encoding requires a value")
			}
		case "headers":
			cfg.Headers = patch.Headers
		case "ttl":
			cfg.TTL = patch.TTL
		case "priority":
			cfg.Priority = patch.Priority
		default: // the JSON decoder has accepted the name, because it ignores case
			return cfg, badRequest("%.80q is not a setting: names are in lower case", field)
		}
	}
	return cfg, nil
}
