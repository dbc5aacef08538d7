// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"iter"
	"time"
)

const (
	// readerBuffer is the number of bytes that the client decodes ahead of one reader.
	readerBuffer = 256 << 10
	// tailLinger is how long an event waits for others to share its write.
	tailLinger = time.Millisecond
	// eventOverhead approximates the bytes of an event other than its id, key, value and headers.
	eventOverhead = 200

	eventReady   = "ready"
	eventMessage = "message"
	eventEnd     = "end"
)

// Live holds the parameters of SSE and WebSocket requests.
type Live struct {
	LastEventID string `header:"Last-Event-ID" doc:"Resume after this event, whatever the other parameters say"`
	AccessToken string `query:"access_token" doc:"A token, for an EventSource or WebSocket that cannot set headers"`
}

// event is an SSE event or a WebSocket message. ID is the position after it.
type event struct {
	Name string `json:"event"`
	ID   string `json:"id"`
	Data any    `json:"data"`
}

// readyData is the data of a tail's first event.
type readyData struct {
	Holder string `json:"holder,omitempty"` // set only for an exclusive tail
	// StartTime is set if the tail waits for that time. A position holds no time, so a caller that resumes must
	// skip earlier records itself.
	StartTime time.Time `json:"start_time,omitzero"`
}

// sink sends events to a caller. A call fails if the caller stalls.
type sink interface {
	send(events ...event) error
	keepAlive(position string) error
	close()
}

// feed is a subscription or a watch.
type feed[T any] struct {
	items    func(context.Context) iter.Seq2[T, error]
	position func() string
	view     func(T) (data any, size int)
	ready    readyData
	preface  []any  // messages to send first
	onEvict  func() // optional; called before an evicted tail ends
}

// tail sends the feed's items until the feed fails, the caller leaves or the gateway stops. It reads
// only as fast as the caller does. Meanwhile the records stay in the log. It may return earlier and
// continue in the background, so the feed must be closed through [call.onFinish].
func (f feed[T]) tail(c *call) {
	ctx, cancel := c.lasting()
	defer cancel()
	out := openSink(c, cancel)
	if out == nil {
		return
	}
	defer out.close()
	rest := func(ctx context.Context, d *call) error { return f.run(ctx, d, eventStream{d}) }
	if c.wantsSocket() || !c.detach(rest) {
		_ = f.run(ctx, c, out) // the caller has disconnected or stalled
	}
}

// run returns an error if a write to the caller fails, or if the tail is evicted.
func (f feed[T]) run(ctx context.Context, c *call, out sink) error {
	ctx, reader, done := c.g.memory.register(ctx)
	defer done()
	defer func() {
		if evicted(ctx) && f.onEvict != nil {
			f.onEvict()
		}
	}()
	events := []event{{eventReady, f.position(), f.ready}}
	for _, data := range f.preface {
		events = append(events, event{eventMessage, f.position(), data})
	}
	for ended := false; ; events, ended = f.next(ctx, c, reader) {
		if evicted(ctx) { // without an end event, so that the caller resumes as after any disconnection
			return errEvicted
		}
		var err error
		began := time.Now()
		if len(events) > 0 {
			err = out.send(events...)
		} else {
			err = out.keepAlive(f.position())
		}
		if err != nil && time.Since(began) >= c.g.cfg.StallTimeout {
			c.g.metrics.stalled.Inc()
		}
		if err != nil || ended {
			return err
		}
	}
}

// next returns the events for one write, or none if a keepalive is due.
func (f feed[T]) next(ctx context.Context, c *call, reader *evictableReader) (events []event, ended bool) {
	total := 0
	err := gather(ctx, f.items, c.g.cfg.KeepAlive, tailLinger, func(item T) bool {
		data, size := f.view(item)
		e := event{eventMessage, f.position(), data}
		events, total = append(events, e), total+size+len(e.ID)+eventOverhead
		return total < writeChunk
	})
	if total >= writeChunk {
		reader.busy()
	}
	if err != nil {
		events = append(events, event{eventEnd, f.position(), c.problem(err)})
	}
	return events, err != nil
}

// gather passes items to add until it returns false. It waits up to wait for the first item, and
// then up to linger for the rest. Running out of time is not an error.
func gather[T any](ctx context.Context, items func(context.Context) iter.Seq2[T, error], wait, linger time.Duration, add func(T) bool) error {
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.AfterFunc(wait, cancel)
	defer timer.Stop()
	first := true
	for item, err := range items(limited) {
		if err != nil && (limited.Err() == nil || ctx.Err() != nil) {
			return err
		}
		if err != nil || !add(item) {
			break
		}
		if first {
			first = false
			timer.Reset(linger)
		}
	}
	return nil
}
