// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"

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

type deadLettersInput struct {
	GroupInput
	PageInput
}

type cursorInput struct {
	LogInput
	Cursor string `path:"cursor" doc:"Name of the durable subscription" example:"reports"`
}

func brokerResult[T any](body T, err error) (*payload[T], error) {
	return &payload[T]{body}, err
}

func affected(n uint64, err error) (*payload[control.Affected], error) {
	return brokerResult(control.Affected{Count: n}, err)
}

func (d dataRoutes) registerGroups() {
	op := logOperation("groups", token.Consume, token.Manage)
	registerOnLog(d, op("list-groups", http.MethodGet, "", "List the consumer groups with their backlogs"),
		func(ctx context.Context, r LogReaders, _ *LogInput) (*itemsOutput[control.GroupDocument], error) {
			all, err := r.Groups(ctx)
			for i := range all {
				all[i] = withFilterWarnings(all[i])
			}
			return items(all), err
		})
	create := op(createGroupID, http.MethodPost, "", "Create a consumer group, unless it exists with the settings in the body")
	create.DefaultStatus, create.Metadata = http.StatusCreated, onOwnGroups()
	registerOnLog(d, create, func(ctx context.Context, r LogReaders, in *createGroupInput) (*payload[control.GroupDocument], error) {
		if err := checkWildcards(in.Body.Settings.Filter); err != nil {
			return nil, err
		}
		err := r.CreateGroup(ctx, in.Body.GroupSpec)
		of(ctx).noteGroup(r, in.Body.Name)
		if err != nil {
			return nil, err
		}
		have, err := r.Group(ctx, in.Body.Name)
		if err != nil {
			return nil, err
		}
		return brokerResult(withFilterWarnings(have), in.Body.checkTurnedOff(&have.Settings))
	})
	registerOnLog(d, op("get-group", http.MethodGet, "/{group}", "Get a consumer group with its consumers"),
		func(ctx context.Context, r LogReaders, in *GroupInput) (*payload[control.GroupDocument], error) {
			g, err := r.Group(ctx, in.Group)
			return brokerResult(withFilterWarnings(g), err)
		})
	registerOnLog(d, op("set-group-settings", http.MethodPut, "/{group}/settings", "Replace a group's settings; omitted ones take their defaults, except filter, delete_after and throttle"),
		func(ctx context.Context, r LogReaders, in *groupBodyInput[control.GroupSettings]) (*warnedOutput, error) {
			if err := checkWildcards(in.Body.Filter); err != nil {
				return nil, err
			}
			return filterWarning(in.Body.Filter), r.UpdateGroup(ctx, in.Group, in.Body)
		})
	registerOnLog(d, op("seek-group", http.MethodPost, "/{group}/seek", "Move a group; earlier messages count as settled"),
		func(ctx context.Context, r LogReaders, in *groupBodyInput[control.GroupSeek]) (*struct{}, error) {
			return nil, r.SeekGroup(ctx, in.Group, in.Body.To)
		})
	command := func(id, method, suffix, summary string, run func(LogReaders, context.Context, string) error) {
		registerOnLog(d, op(id, method, suffix, summary), func(ctx context.Context, r LogReaders, in *GroupInput) (*struct{}, error) {
			return nil, run(r, ctx, in.Group)
		})
	}
	command("pause-group", http.MethodPost, "/{group}/pause", "Stop a group's deliveries", LogReaders.PauseGroup)
	command("resume-group", http.MethodPost, "/{group}/resume", "Restart a group's deliveries", LogReaders.ResumeGroup)
	command("reset-group", http.MethodPost, "/{group}/reset", "Restart a group at the earliest message", LogReaders.ResetGroup)
	command("delete-group", http.MethodDelete, "/{group}", "Delete a group and end its consumers", LogReaders.DeleteGroup)
}

func (d dataRoutes) registerDeadLetters() {
	const path = "/{group}/dead-letters"
	op := logOperation("groups", token.Consume) // the manage grant does not allow reading messages
	registerOnLog(d, op("list-dead-letters", http.MethodGet, path, "List a group's dead letters; keys and values are in base64"),
		func(ctx context.Context, r LogReaders, in *deadLettersInput) (*payload[control.Page[deadLetter]], error) {
			page, err := r.DeadLetters(ctx, in.Group, in.Cursor, in.Limit)
			return brokerResult(withEncodings(page), err)
		})
	op = logOperation("groups", token.Consume, token.Manage)
	registerOnLog(d, op("redrive-dead-letters", http.MethodPost, path+"/redrive", "Deliver dead letters again"),
		func(ctx context.Context, r LogReaders, in *groupBodyInput[control.Redrive]) (*payload[control.Affected], error) {
			return affected(r.Redrive(ctx, in.Group, in.Body))
		})
	registerOnLog(d, op("discard-dead-letters", http.MethodPost, path+"/discard", "Settle dead letters without delivering them"),
		func(ctx context.Context, r LogReaders, in *groupBodyInput[control.DeadLetterSelection]) (*payload[control.Affected], error) {
			return affected(r.Discard(ctx, in.Group, in.Body))
		})
}

func (d dataRoutes) registerCursors() {
	op := logOperation("cursors", token.Subscribe, token.Manage)
	registerOnLog(d, op("list-cursors", http.MethodGet, "", "List the durable subscriptions with their lag in each shard"),
		func(ctx context.Context, r LogReaders, _ *LogInput) (*itemsOutput[control.CursorDocument], error) {
			all, err := r.Cursors(ctx)
			return items(all), err
		})
	registerOnLog(d, op("delete-cursor", http.MethodDelete, "/{cursor}", "Delete a durable subscription and end its reader"),
		func(ctx context.Context, r LogReaders, in *cursorInput) (*struct{}, error) {
			// The brokers get the control plane's token, so their own check of the caller does not apply.
			claims, log := claimsOf(ctx), in.key()
			if claims.Name != in.Cursor && !claims.Allows(token.Manage, control.FullName(log.Tenant, log.Namespace, log.Name)) {
				return nil, code.New(code.PermissionDenied, "deleting a cursor needs the grant manage, unless it is named like the caller's key")
			}
			return nil, r.DeleteCursor(ctx, in.Cursor)
		})
}
