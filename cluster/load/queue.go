// SPDX-License-Identifier: Apache-2.0

package load

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// Queue adapts a system that delivers messages and receives acknowledgements. One value drives one
// running system, using its own resources (a queue and a consumer group), which Close removes.
type Queue interface {
	// Pusher opens client i's pusher on its own connection. It calls done for each accepted Put. In
	// a run without keys, the key is "".
	Pusher(ctx context.Context, i int, done Done) (Putter, error)
	// Consume starts a consumer. Once it returns, every existing or future message will be
	// delivered to one of the consumers.
	Consume(ctx context.Context, c Consumer) (io.Closer, error)
	// Left returns the number of messages that are undelivered or unacknowledged.
	Left(ctx context.Context) (int64, error)
	Close() error
}

// Consumer describes one consumer. The adapter acknowledges each message when Handle returns, with
// up to MaxInFlight acknowledgements in flight.
type Consumer struct {
	// Index counts consumers from 0. Those with the same Connection share a connection.
	Index, Connection int
	// MaxInFlight limits the consumer's unsettled messages.
	MaxInFlight int
	// Handle is called for every message, by one goroutine at a time. It must not retain msg.
	Handle func(msg []byte)
	// Settled reports that n more acknowledgements were confirmed or, if the system does not
	// confirm them, sent. It is called from any goroutine.
	Settled func(n int)
	// Fail is called once if deliveries stop for any reason other than Close, or if a message is
	// redelivered.
	Fail func(err error)
}

// Queued wraps a Queue for [Run], for the workloads work and handle.
func Queued(q Queue) System { return queued{q} }

type queued struct{ Queue }

var errNeedsQueue = errors.New("this adapter does not support queues, which work and handle require")

func (queued) Publisher(context.Context, int, Done) (Publisher, error) { return nil, errNeedsStream }

func (queued) Subscribe(context.Context, Subscription) (io.Closer, error) { return nil, errNeedsStream }

// String is the adapter's own, if it has one.
func (q queued) String() string {
	if s, ok := q.Queue.(fmt.Stringer); ok {
		return s.String()
	}
	return "a system that hands messages out"
}
