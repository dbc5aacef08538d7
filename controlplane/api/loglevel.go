// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"log/slog"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const logLevelPath = "/v1/debug/log-level"

func (a *API) registerLogLevel() {
	if a.cfg.Level == nil {
		return
	}
	tags := []string{"debug"}
	register(a, huma.Operation{
		OperationID: "get-log-level", Method: http.MethodGet, Path: logLevelPath, Tags: tags,
		Summary: "Get the log level",
	}, a.getLogLevel)
	register(a, huma.Operation{
		OperationID: "set-log-level", Method: http.MethodPut, Path: logLevelPath, Tags: tags,
		Summary: "Set the log level", Description: "Takes effect immediately and lasts until the next change, reload or restart.",
	}, a.setLogLevel)
}

func (a *API) getLogLevel(context.Context, *struct{}) (*payload[control.LogLevelDocument], error) {
	return respond(control.LogLevelDocument{Level: control.LogLevel(a.cfg.Level.Level()).String()}, nil)
}

func (a *API) setLogLevel(ctx context.Context, in *payload[control.LogLevelDocument]) (*payload[control.LogLevelDocument], error) {
	var level control.LogLevel
	if err := level.UnmarshalText([]byte(in.Body.Level)); err != nil {
		return nil, code.New(code.BadRequest, "level %w", err)
	}
	if old := a.cfg.Level.Level(); old != slog.Level(level) {
		a.cfg.Level.Set(slog.Level(level))
		// Log at the higher of the two levels, so that a later reader sees why lines are missing.
		a.cfg.Logger.Log(ctx, max(old, slog.Level(level), slog.LevelInfo), "log level changed",
			"request", requestID(ctx), "from", control.LogLevel(old).String(), "to", level.String(), "subject", claimsOf(ctx).Subject)
	}
	return in, nil
}
