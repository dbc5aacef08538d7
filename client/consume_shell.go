// SPDX-License-Identifier: Apache-2.0

package client

import (
	"time"

	"margay.dev/client/internal/prefetch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// newBuffer returns the consumer's state machine.
func (g *Consumer) newBuffer() *prefetch.Buffer {
	return prefetch.New(prefetch.Config{
		MaxInFlight: g.cfg.maxInFlight, Bytes: g.cfg.buffer, Concurrency: g.cfg.concurrency,
		DeferStarts: g.cfg.deferStarts, StartWindow: g.cfg.startWindow, DeclineSuspects: g.cfg.onDeclined != nil,
		Bounded: g.cfg.deferStarts && g.cfg.declared, // a relay reads ahead of its workers
		Backoff: g.c.backoff().After,
	}, consumerShell{g})
}

// consumerShell implements [prefetch.Shell]. Its methods run with Consumer.mu held.
type consumerShell struct{ g *Consumer }

func (s consumerShell) WakeReader()     { wait.Signal(s.g.ready) }
func (s consumerShell) WakeSweep()      { wait.Signal(s.g.resweep) }
func (s consumerShell) Declined()       { s.g.callbacks.notify(s.g.cfg.onDeclined) }
func (s consumerShell) Clustered() bool { return s.g.c.router.Clustered() }

// WakeWriter implements [prefetch.LaneShell].
func (l *consumeLane) WakeWriter() { wait.Signal(l.wake) }

// Unreadable implements [prefetch.LaneShell].
func (l *consumeLane) Unreadable(shard uint32, deliveryID uint64, err error) {
	l.g.c.cfg.logger.Warn("failed to decode messages", "queue", l.g.q.name, "shard", shard, "error", err)
	l.fail(code.New(code.CorruptBatch, "decode messages of shard %d from delivery %d: %w", shard, deliveryID, err))
}

// sweep calls [prefetch.Buffer.Sweep] whenever that is due, until the consumer ends.
func (g *Consumer) sweep() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		g.mu.Lock()
		at := g.buffer.Sweep(time.Now())
		g.mu.Unlock()
		resetTimer(timer, at)
		select {
		case <-timer.C:
		case <-g.resweep:
		case <-g.ctx.Done():
			return
		}
	}
}

// sooner returns the earlier of two times, where zero means never.
func sooner(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}
