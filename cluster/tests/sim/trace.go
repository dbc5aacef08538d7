// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"log/slog"
	"strings"
	"time"
)

const traceLines = 60 // number of trace lines shown for a failure

// trace hashes all events of a run and keeps its last lines.
type trace struct {
	h     uint64
	each  func(string)
	lines []string
	next  int
}

func newTrace(each func(string)) *trace { return &trace{h: fnv.New64a().Sum64(), each: each} }

const prime = 1099511628211 // multiplier of FNV-1a

func (t *trace) add(p []byte) { t.word(uint64(crc32.ChecksumIEEE(p))) }

func (t *trace) word(v uint64) { t.h = (t.h ^ t.h>>32 ^ v) * prime }

// note adds an event to the hash.
func (t *trace) note(at time.Duration, kind string) {
	t.word(uint64(at))
	for i := range len(kind) {
		t.word(uint64(kind[i]))
	}
}

// logf adds a line to the hash and to the last lines.
func (t *trace) logf(at time.Duration, format string, args ...any) {
	line := fmt.Sprintf("%12s  ", at) + fmt.Sprintf(format, args...)
	t.add([]byte(line))
	if t.each != nil {
		t.each(line)
	}
	if len(t.lines) < traceLines {
		t.lines = append(t.lines, line)
		return
	}
	t.lines[t.next] = line
	t.next = (t.next + 1) % traceLines
}

func (t *trace) debugf(at time.Duration, format string, args ...any) {
	if t.each != nil {
		t.each(fmt.Sprintf("%12s  ", at) + fmt.Sprintf(format, args...))
	}
}

func (t *trace) sum() uint64 { return t.h }

func (t *trace) last() []string {
	return append(append([]string(nil), t.lines[t.next:]...), t.lines[:t.next]...)
}

// lines writes a broker's log to the trace.
type lines struct{ *node }

func (l lines) Write(p []byte) (int, error) {
	l.w.debugf("%s: %s", l.name, strings.TrimSpace(string(p)))
	return len(p), nil
}

// logger returns the broker's logger.
func (n *node) logger() *slog.Logger {
	if n.w.trace.each == nil {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(lines{n}, &slog.HandlerOptions{
		Level: slog.LevelDebug,
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		},
	}))
}
