// SPDX-License-Identifier: Apache-2.0

// Package output prints command results as text, JSON or raw values. It owns standard output and
// standard error, and shows colors, headings and progress only on a terminal. In text, it escapes
// the unprintable characters of all arguments.
package output

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"margay.dev/cmd/internal/exit"
)

// Format is how results are written.
type Format string

// The formats: text for people, JSON for programs (one object per line), and raw for pipes (only
// the value).
const (
	Text Format = "text"
	JSON Format = "json"
	Raw  Format = "raw"
)

// String returns the format's name. With Set and Type, it lets a Format be a flag.
func (f *Format) String() string { return string(*f) }

// Set parses "text", "json" or "raw".
func (f *Format) Set(s string) error {
	switch Format(s) {
	case Text, JSON, Raw:
		*f = Format(s)
		return nil
	}
	return fmt.Errorf("format %q: want text, json or raw", s)
}

// Type names the flag's value in help.
func (f *Format) Type() string { return "text|json|raw" }

// Streams holds the process's standard input, output and error.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
	// InTerminal, OutTerminal and ErrTerminal report which of them are terminals.
	InTerminal, OutTerminal, ErrTerminal bool
	// Color is false if the user turned colors off. Colors also need a terminal.
	Color bool
}

// Printer writes results to standard output and everything else to standard error.
type Printer struct {
	format  Format
	streams Streams
	out     *Buffered
	mark    string // precedes each control character that is not escaped

	mu   sync.Mutex // guards standard error, which several goroutines write to
	live bool       // a progress line is on the screen
}

// NewPrinter takes over the output streams until Close.
func NewPrinter(format Format, s Streams) *Printer {
	return &Printer{format: format, streams: s, out: NewBuffered(s.Out), mark: "\x00" + rand.Text()}
}

// Format returns the format of results.
func (p *Printer) Format() Format { return p.format }

// Close flushes the buffer. Its error may be the only sign that standard output is closed.
func (p *Printer) Close() error { return p.out.Close() }

// Flush writes out the buffer.
func (p *Printer) Flush() error { return p.out.Flush() }

// JSON writes v as one line.
func (p *Printer) JSON(v any) error {
	return p.out.With(func(w io.Writer) error {
		enc := json.NewEncoder(w)
		enc.SetEscapeHTML(false) // a value with < or & must stay readable and greppable
		return enc.Encode(v)
	})
}

// Raw writes a value and a newline.
func (p *Printer) Raw(value []byte) error {
	return p.out.With(func(w io.Writer) error {
		if _, err := w.Write(value); err != nil {
			return err
		}
		_, err := w.Write([]byte{'\n'})
		return err
	})
}

// Line writes one formatted line.
func (p *Printer) Line(format string, args ...any) error {
	return p.Raw([]byte(p.result(fmt.Sprintf(p.Lines(format), args...))))
}

// Table writes aligned columns. It writes the heading only to a terminal.
func (p *Printer) Table(heading []string, rows [][]string) error {
	return p.out.With(func(w io.Writer) error {
		tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		if p.streams.OutTerminal && heading != nil {
			p.writeRow(tw, heading)
		}
		for _, row := range rows {
			p.writeRow(tw, row)
		}
		return tw.Flush()
	})
}

func (p *Printer) writeRow(w io.Writer, cells []string) {
	for i, cell := range cells {
		if i > 0 {
			_, _ = io.WriteString(w, "\t") // a tabwriter fails only in Flush
		}
		_, _ = io.WriteString(w, p.cell(cell))
	}
	_, _ = io.WriteString(w, "\n")
}

// Note writes a hint to standard error if that is a terminal.
func (p *Printer) Note(format string, args ...any) {
	if p.streams.ErrTerminal {
		p.printErr(format, args...)
	}
}

// Warn writes to standard error even if that is not a terminal. Use it for events that belong in a
// log file, such as a gap in a subscription.
func (p *Printer) Warn(format string, args ...any) { p.printErr(format, args...) }

func (p *Printer) printErr(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.eraseProgress()
	_, _ = fmt.Fprintln(p.streams.Err, p.sprintf(format, args...)) // a failure of standard error cannot be reported
}

// Fail reports an error on standard error, as a JSON object if the format is JSON.
func (p *Printer) Fail(r exit.Report) {
	if p.format == JSON {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.eraseProgress()
		enc := json.NewEncoder(p.streams.Err)
		enc.SetEscapeHTML(false)
		_ = enc.Encode(r) // as in printErr
		return
	}
	// The program lists several faults on lines of their own, but a server's message may quote any text.
	what := strings.ReplaceAll(r.What, r.Coded, p.escape(r.Coded))
	p.printErr("%s %s", p.paintErr(red, "error:"), p.Lines(what))
	if r.Data != "" {
		p.printErr("%s %s", p.paintErr(dim, " data:"), r.Data)
	}
	if r.Do != "" {
		p.printErr("%s %s", p.paintErr(dim, "   do:"), r.Do)
	}
}

const (
	red   = "31"
	green = "32"
	bold  = "1"
	dim   = "2"
)

func (p *Printer) paint(on bool, style, s string) string {
	if !on {
		return s
	}
	return p.mark + "\x1b[" + style + "m" + s + p.mark + "\x1b[0m"
}

func (p *Printer) paintErr(style, s string) string {
	return p.paint(p.streams.Color && p.streams.ErrTerminal, style, s)
}

func (p *Printer) paintOut(style, s string) string {
	return p.paint(p.streams.Color && p.streams.OutTerminal, style, s)
}

// Bold emphasizes s. Like the other styles, it returns s unchanged unless colors are shown. The
// result is only for the text methods of this printer.
func (p *Printer) Bold(s string) string { return p.paintOut(bold, s) }

// Dim styles secondary information.
func (p *Printer) Dim(s string) string { return p.paintOut(dim, s) }

// Good styles a success.
func (p *Printer) Good(s string) string { return p.paintOut(green, s) }

// Bad styles a failure.
func (p *Printer) Bad(s string) string { return p.paintOut(red, s) }

const (
	progressAfter = time.Second // short work shows nothing
	progressEvery = 250 * time.Millisecond
)

// Progress periodically redraws state on one line of standard error. It does nothing if standard
// error is not a terminal, or if JSON or raw results go to a terminal too. Call the returned
// function when the work ends; it waits for the last redraw.
func (p *Printer) Progress(state func() string) (stop func()) {
	if !p.streams.ErrTerminal || (p.streams.OutTerminal && p.format != Text) {
		return func() {}
	}
	quit := make(chan struct{})
	var done sync.WaitGroup
	done.Go(func() {
		wait := time.NewTimer(progressAfter)
		defer wait.Stop()
		for {
			select {
			case <-quit:
				p.mu.Lock()
				p.eraseProgress()
				p.mu.Unlock()
				return
			case <-wait.C:
				line := p.escape(state())
				p.mu.Lock()
				p.eraseProgress()
				_, _ = fmt.Fprintf(p.streams.Err, "\r%s", line) // as in printErr
				p.live = true
				p.mu.Unlock()
				wait.Reset(progressEvery)
			}
		}
	})
	return sync.OnceFunc(func() {
		close(quit)
		done.Wait()
	})
}

// eraseProgress clears the progress line. The caller holds p.mu.
func (p *Printer) eraseProgress() {
	if p.live {
		_, _ = fmt.Fprint(p.streams.Err, "\r\x1b[K")
		p.live = false
	}
}
