// SPDX-License-Identifier: Apache-2.0

package publish

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/lines"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	// linesInFlight bounds the unacknowledged lines. The client's buffer bounds their bytes.
	linesInFlight = 64 << 10
	// ResponseGrace is how long an interrupted `pub --lines` waits for responses in flight.
	ResponseGrace = 5 * time.Second
)

// LineWriter is where `pub --lines` and `push --lines` send their records and report the results.
type LineWriter struct {
	Preset, Name string
	Send         func(context.Context, client.Record) (wait func(context.Context) (client.Ack, error))
	Acked        func(line uint64, ack client.Ack) error
}

// PublishLines sends a record for each line of standard input to w. Its error reports which lines
// were stored.
func (src *Source) PublishLines(ctx context.Context, f *Flags, r *Recipe, w *LineWriter) error {
	mode, inspect := src.recordLines(f)
	return RunLines(ctx, src, w.Preset, w.Name, lines.Config[client.Ack]{
		Send: func(ctx context.Context, line []byte) (func(context.Context) (client.Ack, error), error) {
			inspect(line)
			rec, err := r.Record(line)
			if err != nil {
				return nil, err
			}
			return w.Send(ctx, rec), nil
		},
		Acked: w.Acked,
		Mode:  mode,
	})
}

// RunLines passes each line of standard input to cfg.Send, and shows the progress. It sets the limits
// in cfg. Its error reports which lines were stored in the log.
func RunLines[A any](ctx context.Context, src *Source, preset, log string, cfg lines.Config[A]) error {
	cfg.MaxLine, cfg.Window, cfg.Grace = batch.MaxRecord, linesInFlight, ResponseGrace
	var acked atomic.Uint64
	began := time.Now()
	stop := src.term.Progress(func() string {
		return fmt.Sprintf("%d %s acknowledged, %v", acked.Load(), recordNouns[preset], time.Since(began).Round(time.Second))
	})
	defer stop()
	_, err := lines.Publish(ctx, src.term.Streams.In, &acked, cfg)
	stop()
	if err != nil {
		return linesFailure(err, preset, log)
	}
	src.term.Note("stored %d %s in %v", acked.Load(), recordNouns[preset], time.Since(began).Round(time.Millisecond))
	return nil
}

// recordNouns has the plural noun for the records of each preset.
var recordNouns = map[string]string{control.PresetStream: "records", control.PresetCache: "keys", control.PresetQueue: "messages"}

// lookAgain holds the advice for lines whose outcome is unknown.
var lookAgain = map[string]string{
	control.PresetStream: "look for the unknown lines with `margay sub STREAM --from earliest --end` before you send them again",
	control.PresetCache:  "resend from the first unknown line; putting a value twice gives the same result",
	control.PresetQueue:  "look for the unknown lines with `margay queue find QUEUE` before you resend them; duplicates are processed twice",
}

// linesFailure reports which lines were stored. Without that, a script could only start over and
// store them twice.
func linesFailure(err error, preset, name string) error {
	stopped, ok := errors.AsType[*lines.Error](err)
	if !ok {
		return err
	}
	f := &exit.Error{Err: err, Data: stopped.Fates.Meaning()}
	f.Details = struct {
		Line uint64 `json:"line,omitempty"`
		lines.Fates
	}{stopped.Line, stopped.Fates}
	if errors.Is(err, context.Canceled) && stopped.Line == 0 {
		f.Err, f.Code = errors.New("stopped before the end of the input"), exit.Unknown
		f.Do = "to resume, send the remaining lines"
	}
	if errors.Is(err, code.NotFound) {
		f.Do = connect.AboutPreset(preset, err, name).Do
	}
	if len(stopped.Fates.Unknown) > 0 {
		f.Do = lookAgain[preset]
	}
	return f
}
