// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"
	"time"

	"margay.dev/wire"
)

// retireWait is how long closing waits for brokers to confirm the end of its producers. Without
// that, a producer occupies its shard's table until it expires.
const retireWait = 250 * time.Millisecond

// closeFlushWait is how long [Client.Close] waits for asynchronous publishes. It outlasts a failover.
const closeFlushWait = 5 * time.Second

// flushOnClose waits for the records whose callers do not, and reports whether all were stored. It logs
// each publisher's failure, because a caller that ignores its futures would never hear of it.
func (c *Client) flushOnClose() (stored bool) {
	if c.ctx.Err() != nil {
		return true // an earlier Close or Drain has reported the failures
	}
	ctx, cancel := context.WithTimeout(c.ctx, closeFlushWait)
	defer cancel()
	publishers := slices.DeleteFunc(c.livePublishers(), func(p *Publisher) bool { return !p.async.Load() })
	pending := make([][]*flight, len(publishers))
	for i, p := range publishers {
		p.refuse()
		pending[i] = p.flights()
	}
	stored = true
	for i, p := range publishers {
		if err := p.Flush(ctx); err != nil {
			stored = false
			c.cfg.lossLogger().Error("the client closed without storing all published records",
				"log", p.name, "records", unstored(pending[i]), "error", err)
		}
	}
	return stored
}

// unstored counts the records of some batches that have failed or are still in flight.
func unstored(flights []*flight) (records int) {
	for _, f := range flights {
		select {
		case <-f.done:
			if f.err == nil {
				records += len(f.out)
				continue
			}
		default:
		}
		l := f.lane.Load()
		l.mu.Lock()
		records += f.count
		l.mu.Unlock()
	}
	return records
}

// retire tells the shard that the lane's producer has ended, and waits for the response.
func (l *lane) retire(s *publishStream) {
	l.mu.Lock()
	id, failed := l.line.Retired(), l.fatal != nil
	l.mu.Unlock()
	if id == 0 || failed || s == nil || !s.conn.Hello.Features.Has(wire.FeatureProducerClose) {
		return
	}
	s.retiring.Store(true)
	f := wire.ProducerClose{Log: l.r.info.Log, Shard: l.shard, Producer: id}
	if s.send(wire.AppendFrame(nil, s.correlate(s.sent.Load()+1), &f)) == nil {
		<-s.down // the stream ends on any response, or when the publisher stops
	}
}

// stopPublishers stops publishers after their lanes have had the chance to
// retire. A publisher with unacknowledged records stops at once.
func stopPublishers(ctx context.Context, publishers ...*Publisher) {
	ctx, cancel := context.WithTimeout(ctx, retireWait)
	defer cancel()
	for _, p := range publishers {
		p.refuse()
		if len(p.flights()) > 0 {
			p.cancel()
		}
	}
	for _, p := range publishers {
		forget := context.AfterFunc(ctx, p.cancel)
		p.wg.Wait()
		forget()
		p.stop()
	}
}
