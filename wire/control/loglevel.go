// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
)

// LogLevel is the minimum severity of the messages that a node logs.
type LogLevel slog.Level

// LogLevels returns the level names, the most verbose first.
func LogLevels() []string { return []string{"debug", "info", "warn", "error"} }

// String returns the level's name.
func (l LogLevel) String() string { return strings.ToLower(slog.Level(l).String()) }

// UnmarshalText parses one of the names in [LogLevels].
func (l *LogLevel) UnmarshalText(b []byte) error {
	i := slices.Index(LogLevels(), string(b))
	if i < 0 {
		return fmt.Errorf("%.40q: want debug, info, warn or error", b)
	}
	*l = LogLevel(slog.LevelDebug + slog.Level(i)*(slog.LevelInfo-slog.LevelDebug))
	return nil
}

// LogLevelDocument is the request and response body of the log level resource.
type LogLevelDocument struct {
	Level string `json:"level" doc:"Minimum severity that is logged" enum:"debug,info,warn,error"`
}

const logLevelPath = "/v1/debug/log-level"

// LogLevel returns the node's log level.
func (c *Client) LogLevel(ctx context.Context) (LogLevelDocument, error) {
	var d LogLevelDocument
	return d, c.do(ctx, http.MethodGet, logLevelPath, "", nil, &d)
}

// SetLogLevel sets the node's log level until the next change, reload or restart.
func (c *Client) SetLogLevel(ctx context.Context, level string) (LogLevelDocument, error) {
	var d LogLevelDocument
	return d, c.do(ctx, http.MethodPut, logLevelPath, "", LogLevelDocument{Level: level}, &d)
}
