// SPDX-License-Identifier: Apache-2.0

package records

import (
	"errors"
	"sync/atomic"
	"time"

	"margay.dev/client"
)

// interruptedEvery is the least time between two warnings that a broker cannot deliver.
const interruptedEvery = 30 * time.Second

// ReportStatus reports connection changes on standard error, once per loss rather than per retry.
func (p *Printer) ReportStatus(log, goingOn string) func(client.Status) {
	var lost atomic.Bool
	var warnedAt atomic.Pointer[time.Time]
	return func(s client.Status) {
		switch {
		case s.Connected && !lost.Swap(false): // for the first time
		case s.Connected:
			p.term.Warn("%s: reconnected, resuming%s", log, goingOn)
		case errors.Is(s.Err, client.ErrInterrupted): // every retry connects, and is interrupted again
			if last := warnedAt.Load(); last == nil || time.Since(*last) >= interruptedEvery {
				warnedAt.Store(new(time.Now()))
				p.term.Warn("%s: waiting and retrying (%s)", log, client.AsError(s.Err).Message)
			}
		case errors.Is(s.Err, client.ErrOutOfRange), errors.Is(s.Err, client.ErrDeleted): // the command ends, and reports it
		case s.Attempt == 0:
			lost.Store(true)
			why := ""
			if e := client.AsError(s.Err); e != nil {
				why = " (" + e.Message + ")"
			}
			p.term.Warn("%s: lost the broker, reconnecting%s", log, why)
		}
	}
}

// ReportGap reports a gap on standard error, after the records that precede it.
func (p *Printer) ReportGap(shard uint32, g client.Gap) error {
	if err := p.term.Flush(); err != nil {
		return err
	}
	p.term.Warn("gap: shard %d: offsets %d to %d were skipped (%s)", shard, g.From, g.To-1, g.Reason)
	return nil
}
