// SPDX-License-Identifier: Apache-2.0

package connect

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/code"
)

// spaceWarningInterval keeps the shards of one disk from printing a warning each.
const spaceWarningInterval = 30 * time.Second

// WarnAboutSpace makes a client print a warning while its writes wait for space.
func (conn *Connector) WarnAboutSpace() client.Option {
	return client.WithLogger(slog.New(&spaceWarner{printer: conn.term.Printer}))
}

// spaceWarner is a client's [slog.Handler] that reports writes that wait for space, and drops all else.
type spaceWarner struct {
	printer *output.Printer
	warned  atomic.Pointer[time.Time] // when the latest warning was printed
}

func (w *spaceWarner) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }
func (w *spaceWarner) WithAttrs([]slog.Attr) slog.Handler           { return w }
func (w *spaceWarner) WithGroup(string) slog.Handler                { return w }

func (w *spaceWarner) Handle(_ context.Context, r slog.Record) error {
	for attr := range r.Attrs {
		if err, ok := attr.Value.Any().(error); ok && errors.Is(err, code.StorageFull) {
			w.warn(err)
		}
	}
	return nil
}

func (w *spaceWarner) warn(cause error) {
	last := w.warned.Load()
	if last != nil && time.Since(*last) < spaceWarningInterval {
		return
	}
	first := w.warned.CompareAndSwap(last, new(time.Now()))
	if first {
		w.printer.Warn("warning: waiting for space, and retrying: %s", command.Message(cause))
	}
}
