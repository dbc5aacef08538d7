// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"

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
		func(ctx context.Context, l openLog, in *cursorInput) (*struct{}, error) {
			// The brokers get the control plane's token, so their own check of the caller does not apply.
			if claims := claimsOf(ctx); claims.Name != in.Cursor && !claims.Allows(token.Manage, l.name) {
				return nil, code.New(code.PermissionDenied, "deleting a cursor needs the grant manage, unless it is named like the caller's key")
			}
			return nil, l.client.DeleteCursor(ctx, l.name, in.Cursor)
		})
}
