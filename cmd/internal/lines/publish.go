// SPDX-License-Identifier: Apache-2.0

package lines

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/wire/code"
)

// ErrSkip is returned by [Config.Send] for a line that holds no record.
var ErrSkip = errors.New("skip this line")

// Config sets how each line is sent and how its result is handled.
type Config[A any] struct {
	// Send starts publishing a line, which it may retain, and returns a function that waits for the
	// result. It may block for buffer capacity. An error means that the line was not sent.
	Send func(ctx context.Context, line []byte) (wait func(context.Context) (A, error), err error)
	// Acked is called for each line that is in, in the order of the lines. An error ends the run.
	Acked func(line uint64, ack A) error
	// Mode selects how the input is divided into lines.
	Mode Mode
	// MaxLine is the most bytes in a line, and Window the most lines in flight.
	MaxLine, Window int
	// Grace is how long to wait for results after the run is cancelled.
	Grace time.Duration
}

// Fates holds the outcomes of the lines that were read. Later lines were not sent.
type Fates struct {
	In      Ranges `json:"in,omitempty"`
	Out     Ranges `json:"out,omitempty"`
	Unknown Ranges `json:"unknown,omitempty"`
}

// Error reports why a run stopped, and the known outcomes of its lines.
type Error struct {
	Line  uint64 // the first line that failed; 0 when none did (a cancelled run, a lost output)
	Err   error
	Fates Fates
}

func (e *Error) Error() string {
	if e.Line == 0 {
		return e.Err.Error()
	}
	return fmt.Sprintf("line %d: %v", e.Line, e.Err)
}

func (e *Error) Unwrap() error { return e.Err }

// Meaning summarizes the outcomes in one sentence.
func (f Fates) Meaning() string {
	var parts []string
	last := uint64(0)
	for _, p := range []struct {
		ranges Ranges
		is     string
	}{{f.In, "stored"}, {f.Out, "not stored"}, {f.Unknown, "unknown (may be stored)"}} {
		if len(p.ranges) > 0 {
			last = max(last, p.ranges[len(p.ranges)-1].Last)
			noun := "lines"
			if p.ranges.Count() == 1 {
				noun = "line"
			}
			parts = append(parts, fmt.Sprintf("%s %v: %s", noun, p.ranges, p.is))
		}
	}
	if last == 0 {
		return "no line was sent"
	}
	return strings.Join(append(parts, fmt.Sprintf("no line after %d was sent", last)), "; ")
}

type input struct {
	line uint64
	text []byte
	err  error
}

type pending[A any] struct {
	line uint64
	wait func(context.Context) (A, error)
	err  error // instead of wait: the line was not sent
}

type run[A any] struct {
	cfg    Config[A]
	sent   chan pending[A]
	failed chan struct{} // closed at the first failure: nothing more is sent
	acked  *atomic.Uint64
	first  *Error
	fates  Fates
}

// Publish sends every line of in and returns when each has a result. It stops sending at the first
// failure or when ctx ends, and then returns an *Error. It increments acked for each acknowledged
// line.
//
// If ctx ends during a blocked read, as of a terminal or an idle pipe, the reading goroutine stays
// behind. Such a read cannot be interrupted, so Publish does not wait for it.
func Publish[A any](ctx context.Context, in io.Reader, acked *atomic.Uint64, cfg Config[A]) (Fates, error) {
	r := &run[A]{
		cfg:    cfg,
		acked:  acked,
		sent:   make(chan pending[A], cfg.Window),
		failed: make(chan struct{}),
	}
	// Wait for results a little longer than ctx lasts. A user cannot act on an unknown outcome, and
	// most responses arrive within milliseconds.
	patient, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	defer giveUp()
	defer context.AfterFunc(ctx, func() {
		timer := time.AfterFunc(cfg.Grace, giveUp)
		context.AfterFunc(patient, func() { timer.Stop() })
	})()

	quit := make(chan struct{})
	defer close(quit)
	var collector sync.WaitGroup
	collector.Go(func() { r.collect(patient) })
	err := r.send(ctx, patient, read(in, cfg.Mode, cfg.MaxLine, quit))
	close(r.sent)
	collector.Wait()
	if r.first == nil && err != nil {
		r.first = &Error{Err: err}
	}
	if r.first != nil {
		r.first.Fates = r.fates
		return r.fates, r.first
	}
	return r.fates, nil
}

func read(in io.Reader, mode Mode, most int, quit <-chan struct{}) <-chan input {
	lines := make(chan input, 64)
	go func() {
		defer close(lines)
		s := newScanner(in, mode, most)
		for {
			line := s.scan()
			if errors.Is(line.err, io.EOF) {
				return
			}
			select {
			case lines <- line:
			case <-quit:
				return
			}
			if line.err != nil {
				return
			}
		}
	}()
	return lines
}

// send returns the error of a run that stopped for no line's sake.
func (r *run[A]) send(ctx, patient context.Context, lines <-chan input) error {
	for {
		var line input
		var more bool
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-r.failed:
			return nil
		case line, more = <-lines:
		}
		if !more {
			return nil
		}
		p := pending[A]{line: line.line, err: line.err}
		if p.err == nil {
			p.wait, p.err = r.cfg.Send(patient, line.text)
		}
		if errors.Is(p.err, ErrSkip) {
			continue
		}
		r.sent <- p // the collector takes all, so this waits only while the window is full
		if p.err != nil {
			return nil //nolint:nilerr // it went with its line to the collector, which tells it
		}
	}
}

func (r *run[A]) collect(ctx context.Context) {
	for p := range r.sent {
		var ack A
		err := p.err
		if err == nil {
			ack, err = p.wait(ctx)
		}
		if err != nil {
			r.fail(p, err)
			continue
		}
		r.fates.In.add(p.line)
		r.acked.Add(1)
		if err := r.cfg.Acked(p.line, ack); err != nil {
			r.stop(&Error{Err: err})
		}
	}
}

func (r *run[A]) fail(p pending[A], err error) {
	// A line that was never sent is certainly not stored, whatever its error's class.
	if p.wait != nil && code.From(err).Class == code.ClassUnknown {
		r.fates.Unknown.add(p.line)
	} else {
		r.fates.Out.add(p.line)
	}
	r.stop(&Error{Line: p.line, Err: err})
}

func (r *run[A]) stop(e *Error) {
	if r.first == nil {
		r.first = e
		close(r.failed)
	}
}

// Range is a run of line numbers, both ends included, counted from 1.
type Range struct {
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
}

// Ranges are runs in ascending order.
type Ranges []Range

// add takes lines in ascending order.
func (r *Ranges) add(line uint64) {
	if n := len(*r); n > 0 && (*r)[n-1].Last+1 == line {
		(*r)[n-1].Last = line
		return
	}
	*r = append(*r, Range{line, line})
}

// Count returns how many lines the ranges hold.
func (r Ranges) Count() uint64 {
	var n uint64
	for _, run := range r {
		n += run.Last - run.First + 1
	}
	return n
}

// String writes "1-16, 18"; of very many runs it names the first ones and counts the rest.
func (r Ranges) String() string {
	const shown = 20
	var b strings.Builder
	for i, run := range r {
		if i == shown {
			fmt.Fprintf(&b, " and %d more", r[i:].Count())
			break
		}
		if i > 0 {
			b.WriteString(", ")
		}
		if run.First == run.Last {
			fmt.Fprintf(&b, "%d", run.First)
		} else {
			fmt.Fprintf(&b, "%d-%d", run.First, run.Last)
		}
	}
	return b.String()
}
