// SPDX-License-Identifier: Apache-2.0

package publish

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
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

// LineFlags select how --lines reads standard input.
type LineFlags struct {
	raw, text  bool
	format     string
	skipHeader bool
}

var separators = map[string]rune{"csv": ',', "tsv": '\t', "csv-semicolon": ';'}

// DefineForRecords adds the flags of pub and push.
func (f *LineFlags) DefineForRecords(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.text, "text", false, "with --lines: accept any line ending, a byte order mark and UTF-16, and skip blank lines")
	cmd.Flags().BoolVar(&f.raw, "raw", false, `with --lines: split at \n and keep every other byte, without a warning`)
}

// DefineForPairs adds the flags of put.
func (f *LineFlags) DefineForPairs(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.raw, "raw", false, `with --lines: split at \n and keep every other byte`)
	cmd.Flags().StringVar(&f.format, "format", "", "with --lines: parse two columns with quoting, as csv, csv-semicolon or tsv")
	cmd.Flags().BoolVar(&f.skipHeader, "skip-header", false, "with --lines: ignore the first row")
	command.Complete(cmd, "format", "csv", "csv-semicolon", "tsv")
}

// Check refuses flags that contradict each other, or that need --lines.
func (f *LineFlags) Check(withLines bool) error {
	switch {
	case !withLines && *f != LineFlags{}:
		return exit.Misuse("flags that describe the input's lines require --lines")
	case f.raw && f.text:
		return exit.Misuse("--raw and --text cannot be used together")
	case f.raw && f.format != "":
		return exit.Misuse("--raw and --format cannot be used together")
	case f.format != "" && separators[f.format] == 0:
		return exit.Misuse("--format %q: want csv, csv-semicolon or tsv", f.format)
	}
	return nil
}

// recordLines returns the mode for pub and push, and a function to call with each line. JSON is
// text by definition. Other input is kept byte for byte, with one warning if it looks edited.
func (src *Source) recordLines(f *Flags) (lines.Mode, func(line []byte)) {
	mode := lines.Raw
	isJSON := src.encoders.Values != nil || strings.HasPrefix(f.KeyFrom, "json:")
	if f.Input.text || (!f.Input.raw && isJSON) {
		mode = lines.Text
	}
	quiet := f.Input.raw || mode != lines.Raw
	return mode, func(line []byte) {
		if found := lines.Artifact(line); !quiet && found != "" {
			quiet = true
			src.term.Warn("warning: the input has %s, which is stored as data; use --text to read it as text, or --raw to silence this warning", found)
		}
	}
}

// PairLines returns the mode for put, and a function that splits a line into key and value.
func (src *Source) PairLines(f *LineFlags) (lines.Mode, func(line []byte) (key, value []byte, err error)) {
	mode := lines.Text
	if f.raw {
		mode = lines.Raw
	} else if f.format != "" {
		mode = lines.Quoted
	}
	var quotes, spaces sync.Once
	header := f.skipHeader
	return mode, func(line []byte) (key, value []byte, err error) {
		if mode == lines.Quoted && string(line) == "sep="+string(separators[f.format]) { // Excel's hint
			return nil, nil, lines.ErrSkip
		}
		if header {
			header = false
			src.term.Warn("skipped the header %.100q; the first column is read as the key, the second as the value", line)
			return nil, nil, lines.ErrSkip
		}
		ok := true
		if mode == lines.Quoted {
			key, value, err = lines.Pair(line, separators[f.format])
		} else {
			key, value, ok = bytes.Cut(line, []byte{'\t'})
		}
		if !ok {
			err = code.New(code.BadRequest, "no tab in %.60q: want KEY<TAB>VALUE, or --format for CSV", line)
		}
		if err != nil || f.raw {
			return key, value, err
		}
		warn := func(once *sync.Once, what string) {
			once.Do(func() { src.term.Warn("warning: %.60q %s", line, what) })
		}
		if mode == lines.Text && src.encoders.Values == nil && (inQuotes(key) || inQuotes(value)) {
			warn(&quotes, "has quotes, which are stored as data; use --format tsv to parse them, or --raw to silence this warning")
		}
		if len(bytes.TrimSpace(key)) < len(key) || len(bytes.TrimSpace(value)) < len(value) {
			warn(&spaces, "has white space around the key or value, which is stored as data")
		}
		return key, value, nil
	}
}

func inQuotes(b []byte) bool { return len(b) >= 2 && b[0] == '"' && b[len(b)-1] == '"' }
