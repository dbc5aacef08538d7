// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"time"

	"margay.dev/wire"
)

// retireWait is how long closing waits for brokers to confirm the end of its producers. Without
// that, a producer occupies its shard's table until it expires.
const retireWait = 250 * time.Millisecond

// retire tells the shard that the lane's producer has ended, and waits for the response.
func (l *lane) retire(s *publishStream) {
	l.mu.Lock()
	id, failed := l.line.Retired(), l.fatal != nil
	l.mu.Unlock()
	if id == 0 || failed || s == nil {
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
