// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// GroupInput is the path of a consumer group.
type GroupInput struct {
	LogInput
	Group string `path:"group" doc:"Name of the consumer group" example:"workers"`
}

type groupBodyInput[T any] struct {
	GroupInput
	Body T
}

type createGroupInput struct {
	LogInput
	Body groupSpec
}

type cursorInput struct {
	LogInput
	Cursor string `path:"cursor" doc:"Name of the durable subscription" example:"reports"`
}

// deletedCursorOutput is a response without a body. Its header is [control.WarningHeader].
type deletedCursorOutput struct {
	Warning string `header:"Margay-Warning" doc:"Present if the cursor was a processor's, whose position has not changed"`
}

func (d dataRoutes) registerGroups() {
	op := logOperation("groups", token.Consume, token.Manage)
	registerOnLog(d, op("list-groups", http.MethodGet, "", "List the consumer groups with their backlogs"),
		func(ctx context.Context, l openLog, _ *LogInput) (*itemsOutput[control.GroupDocument], error) {
			all, err := l.queue().Groups(ctx)
			documents := make([]control.GroupDocument, len(all))
			for i, g := range all {
				documents[i] = withFilterWarnings(GroupDocument(g))
			}
			return items(documents), err
		})
	create := op(createGroupID, http.MethodPost, "", "Create a consumer group, unless it exists with the settings in the body")
	create.DefaultStatus, create.Metadata = http.StatusCreated, onOwnGroups()
	registerOnLog(d, create, createGroup)
	registerOnLog(d, op("get-group", http.MethodGet, "/{group}", "Get a consumer group with its consumers"),
		func(ctx context.Context, l openLog, in *GroupInput) (*payload[control.GroupDocument], error) {
			return describeGroup(ctx, l.group(in.Group))
		})
	registerOnLog(d, op("set-group-settings", http.MethodPut, "/{group}/settings", "Replace a group's settings; omitted ones take their defaults, except filter, delete_after and throttle"),
		func(ctx context.Context, l openLog, in *groupBodyInput[control.GroupSettings]) (*warnedOutput, error) {
			if err := checkWildcards(in.Body.Filter); err != nil {
				return nil, err
			}
			return filterWarning(in.Body.Filter), l.group(in.Group).Update(ctx, client.GroupConfigOf(in.Body))
		})
	registerOnLog(d, op("seek-group", http.MethodPost, "/{group}/seek", "Move a group; earlier messages count as settled"),
		func(ctx context.Context, l openLog, in *groupBodyInput[control.GroupSeek]) (*struct{}, error) {
			to, err := parsePosition(in.Body.To)
			if err != nil {
				return nil, err
			}
			return nil, l.group(in.Group).Seek(ctx, to)
		})
	command := func(id, method, suffix, summary string, run func(*client.Group, context.Context) error) {
		registerOnLog(d, op(id, method, suffix, summary), func(ctx context.Context, l openLog, in *GroupInput) (*struct{}, error) {
			return nil, run(l.group(in.Group), ctx)
		})
	}
	command("pause-group", http.MethodPost, "/{group}/pause", "Stop a group's deliveries", (*client.Group).Pause)
	command("resume-group", http.MethodPost, "/{group}/resume", "Restart a group's deliveries", (*client.Group).Resume)
	command("reset-group", http.MethodPost, "/{group}/reset", "Restart a group at the earliest message", (*client.Group).Reset)
	command("delete-group", http.MethodDelete, "/{group}", "Delete a group and end its consumers", (*client.Group).Delete)
}

func createGroup(ctx context.Context, l openLog, in *createGroupInput) (_ *payload[control.GroupDocument], err error) {
	if err := checkWildcards(in.Body.Settings.Filter); err != nil {
		return nil, err
	}
	req, group, cfg := of(ctx), l.group(in.Body.Name), client.GroupConfigOf(in.Body.Settings)
	req.creates(in.Body.Name)
	if cfg.From, err = parsePosition(in.Body.From); err != nil {
		return nil, err
	}
	created, err := group.Declare(ctx, cfg)
	if err != nil {
		return nil, err
	}
	req.idempotent = !created // a group that existed gets no audit entry
	have, err := describeGroup(ctx, group)
	if err != nil {
		return nil, err
	}
	return have, in.Body.checkTurnedOff(&have.Body.Settings)
}

func describeGroup(ctx context.Context, g *client.Group) (*payload[control.GroupDocument], error) {
	info, err := g.Info(ctx)
	if err != nil {
		return nil, err
	}
	return respond(withFilterWarnings(GroupDocument(info)), nil)
}

func (d dataRoutes) registerCursors() {
	op := logOperation("cursors", token.Subscribe, token.Manage)
	registerOnLog(d, op("list-cursors", http.MethodGet, "", "List the durable subscriptions with their lag in each shard"),
		func(ctx context.Context, l openLog, _ *LogInput) (*itemsOutput[control.CursorDocument], error) {
			all, err := client.Internal.CursorsWithLag(ctx, l.client, l.name)
			return items(all), err
		})
	registerOnLog(d, op("delete-cursor", http.MethodDelete, "/{cursor}", "Delete a durable subscription and end its reader"),
		func(ctx context.Context, l openLog, in *cursorInput) (*deletedCursorOutput, error) {
			// The brokers get the control plane's token, so their own check of the caller does not apply.
			if claims := claimsOf(ctx); claims.Name != in.Cursor && !claims.Allows(token.Manage, l.name) {
				return nil, code.New(code.PermissionDenied, "deleting a cursor needs the grant manage, unless it is named like the caller's key")
			}
			var out deletedCursorOutput
			if strings.HasPrefix(in.Cursor, control.ProcessorCursorPrefix) {
				out.Warning = "this cursor was only a copy of a processor's position: the processor has not moved, and writes it again while it runs"
			}
			return &out, l.client.DeleteCursor(ctx, l.name, in.Cursor)
		})
}

// groupSpec is a [control.GroupSpec] that tells a setting that is false from one that is omitted.
type groupSpec struct {
	control.GroupSpec
	given struct{ Settings map[string]any }
}

// UnmarshalJSON implements [json.Unmarshaler].
func (s *groupSpec) UnmarshalJSON(text []byte) error {
	return errors.Join(json.Unmarshal(text, &s.GroupSpec), json.Unmarshal(text, &s.given))
}

// checkTurnedOff returns a conflict if the group has an option that the request turns off.
// [margay.dev/client.Group.Declare] takes those for omitted.
func (s *groupSpec) checkTurnedOff(have *control.GroupSettings) error {
	var differences []string
	for _, setting := range control.GroupSettingList() {
		asked := s.given.Settings[setting.Name]
		turnsOff := asked == false || (asked != nil && asked == setting.Implied)
		if is, want := setting.Text(have), setting.Text(&s.Settings); turnsOff && is != want {
			differences = append(differences, setting.Name+" is "+is+", asked for "+want)
		}
	}
	if len(differences) == 0 {
		return nil
	}
	return code.New(code.Conflict, "group %s already exists with different settings: %s", s.Name, strings.Join(differences, "; "))
}
