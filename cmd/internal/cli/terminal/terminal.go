// SPDX-License-Identifier: Apache-2.0

// Package terminal is a command's side of the dialog with its user: results in the format of
// --output, progress, and consent to steps that cannot be undone. Package output does the writing.
package terminal

import (
	"time"

	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

// Terminal holds the standard streams of one run, which need not be those of a real terminal.
type Terminal struct {
	*output.Printer // replaced by SetFormat, so do not keep it while the commands are being built
	Streams         output.Streams

	advice []func() // the warnings that wait for the command to succeed
}

// New returns a Terminal that prints text. The caller closes it.
func New(streams output.Streams) *Terminal {
	return &Terminal{Printer: output.NewPrinter(output.Text, streams), Streams: streams}
}

// SetFormat changes the format of results. Call it before the first result, because it drops the buffer.
func (term *Terminal) SetFormat(format output.Format) {
	term.Printer = output.NewPrinter(format, term.Streams)
}

// Advise is Warn for advice about a command's input. A script parses the standard error of a failure as
// one JSON object, so in that format the advice waits for [Terminal.Succeeded]. It is not safe for
// concurrent use.
func (term *Terminal) Advise(format string, args ...any) {
	if term.Format() != output.JSON {
		term.Warn(format, args...)
		return
	}
	term.advice = append(term.advice, func() { term.Warn(format, args...) })
}

// Succeeded prints the advice that has waited for the command's outcome.
func (term *Terminal) Succeeded() {
	for _, warn := range term.advice {
		warn()
	}
	term.advice = nil
}

// ParseStart parses a position in a log, and reports a time zone that had to be assumed.
func (term *Terminal) ParseStart(s string) (control.Start, error) {
	start, err := control.ParseStart(s, time.Now())
	if start.ZoneAssumed {
		term.WarnZone(s, start.Time)
	}
	return start, err
}

// WarnZone reports the time zone that was assumed for a typed time.
func (term *Terminal) WarnZone(typed string, t time.Time) {
	term.Warn("%q has no time zone; assuming %s (%s)", typed, t.Format("MST"), t.Format(time.RFC3339))
}
