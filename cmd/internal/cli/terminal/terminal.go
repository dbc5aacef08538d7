// SPDX-License-Identifier: Apache-2.0

// Package terminal is a command's side of the dialog with its user: results in the format of
// --output, progress, and consent to steps that cannot be undone. Package output does the writing.
package terminal

import "margay.dev/cmd/internal/output"

// Terminal holds the standard streams of one run, which need not be those of a real terminal.
type Terminal struct {
	*output.Printer // replaced by SetFormat, so do not keep it while the commands are being built
	Streams         output.Streams
}

// New returns a Terminal that prints text. The caller closes it.
func New(streams output.Streams) *Terminal {
	return &Terminal{Printer: output.NewPrinter(output.Text, streams), Streams: streams}
}

// SetFormat changes the format of results. Call it before the first result, because it drops the buffer.
func (term *Terminal) SetFormat(format output.Format) {
	term.Printer = output.NewPrinter(format, term.Streams)
}
