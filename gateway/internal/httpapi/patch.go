// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"time"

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

// unknownSetting refuses a field that was decoded, but that a patch would ignore.
func unknownSetting(name string) error {
	return badRequest("%.80q is not a setting that can be changed", name)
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
	if err := patch.Filter.CheckWildcards(); err != nil {
		return badRequest("%w", err)
	}
	group := c.session.queue(c.log).Group(in.Group)
	current, err := group.Info(ctx)
	if err != nil {
		return err
	}
	want, err := patchedGroup(current.Config, patch, fields)
	if err != nil {
		return err
	}
	if err := group.Change(ctx, current.Config, want); err != nil {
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
	err := decodeJSON(body, &s)
	switch {
	case err != nil:
		return nil, badRequest("the body is not a group's settings: %.300s", err)
	case s.Order != "" && s.Order != "none" && s.Order != "key":
		return nil, badRequest("order %.80q: want none or key", s.Order)
	case s.MaxAttempts != nil && *s.MaxAttempts < 0: // the client would take -1 for Unlimited
		return nil, badRequest("max_attempts is negative: use 0 for no limit")
	case s.DeleteAfter != nil && *s.DeleteAfter < 0: // and this for Permanent
		return nil, badRequest("delete_after is negative: use 0s for a permanent group")
	}
	return &s, nil
}

// patchedGroup returns cfg with the named fields of patch.
func patchedGroup(cfg client.GroupConfig, patch *control.GroupSettings, fields []string) (client.GroupConfig, error) {
	for _, field := range fields {
		switch field {
		case "ack_wait":
			cfg.AckWait = time.Duration(patch.AckWait)
		case "max_attempts":
			cfg.MaxAttempts = 0
			if patch.MaxAttempts != nil {
				cfg.MaxAttempts = cmp.Or(*patch.MaxAttempts, client.Unlimited)
			}
		case "backoff":
			cfg.Backoff = nil
			for _, delay := range patch.Backoff {
				cfg.Backoff = append(cfg.Backoff, time.Duration(delay))
			}
		case "order":
			cfg.OrderByKey = patch.Order == "key"
		case "fair_keys":
			cfg.FairKeys = patch.FairKeys
		case "priority_age":
			cfg.PriorityAge = time.Duration(patch.PriorityAge)
		case "dead_letter_expired":
			cfg.DeadLetterExpired = patch.DeadLetterExpired
		case "max_dead_letters":
			cfg.MaxDeadLetters = patch.MaxDeadLetters
		case "filter":
			// A nil filter would keep the group's.
			cfg.Filter = cmp.Or((*client.KeyFilter)(patch.Filter), &client.KeyFilter{})
		case "throttle": // and so would a nil throttle
			cfg.Throttle = cmp.Or((*client.Throttle)(patch.Throttle), &client.Throttle{})
		case "delete_after":
			cfg.DeleteAfter = client.Permanent
			if patch.DeleteAfter != nil && *patch.DeleteAfter != 0 {
				cfg.DeleteAfter = time.Duration(*patch.DeleteAfter)
			}
		default:
			return cfg, unknownSetting(field)
		}
	}
	return cfg, nil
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
		default:
			return cfg, unknownSetting(field)
		}
	}
	return cfg, nil
}
