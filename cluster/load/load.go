// SPDX-License-Identifier: Apache-2.0

// Package load generates load for a messaging system and measures it. Each system is reached
// through an adapter, so message generation, flow control and timing are the same for all.
// Latencies are percentiles. At a fixed rate they are measured from the scheduled send time, which
// avoids coordinated omission.
//
// This package is not an API: it changes freely between releases.
package load

import (
	"context"
	"encoding/binary"
	"io"
	"sync"
)

// System adapts a messaging system for measurement. One value drives one running system, using its
// own resource (a stream, a subject, a key), which Close removes.
type System interface {
	// Publisher opens client i's publisher on its own connection. It calls done for the messages
	// that Publish accepted.
	Publisher(ctx context.Context, i int, done Done) (Publisher, error)
	// Subscribe starts receiving. Every message published after it returns will be delivered.
	Subscribe(ctx context.Context, s Subscription) (io.Closer, error)
	Close() error
}

// Sharded is a [System] that routes each message to a shard by the hash of its key.
type Sharded interface {
	// KeyedPublisher is like [System.Publisher], for messages with keys.
	KeyedPublisher(ctx context.Context, i int, done Done) (Putter, error)
}

// Done reports that n messages with the stamp at were acknowledged, or failed with err. Every
// message that Publish accepted is reported exactly once, from any goroutine, possibly during
// Publish. An adapter may report messages with equal stamps together.
type Done func(at int64, n int, err error)

// Publisher is used by one goroutine.
type Publisher interface {
	// Publish submits one message; the caller may reuse msg once it returns. It may wait for buffer
	// capacity. If it returns an error, the message was not accepted and done is not called. It
	// must not wait for further messages: it sends at once or, in a [Flusher], when Flush is
	// called.
	Publish(ctx context.Context, msg []byte, at int64) error
	// Close abandons the messages in flight. It returns once all messages have been reported.
	Close() error
}

// Flusher is a Publisher with a buffer. Flush is called after each group of messages that were
// ready at the same time.
type Flusher interface {
	Flush(ctx context.Context) error
}

// Subscription is one subscriber.
type Subscription struct {
	// Index counts subscribers from 0. Those with the same Connection share a connection.
	Index, Connection int
	// Replay starts at the oldest message instead of the next one published.
	Replay bool
	// Each is called for every message, in order, by one goroutine at a time. It must not retain
	// msg.
	Each func(msg []byte)
	// Fail is called once if deliveries stop for any reason other than Close.
	Fail func(err error)
}

// StampSize is the size of the send time that starts each message, and so the minimum message size.
const StampSize = 8

// Stamp returns when a message was sent, or should have been at a fixed rate, in Unix nanoseconds.
func Stamp(msg []byte) int64 { return int64(binary.LittleEndian.Uint64(msg)) }

func putStamp(msg []byte, at int64) { binary.LittleEndian.PutUint64(msg, uint64(at)) }

// Go runs a reader in a goroutine, with a context that only the returned closer ends. That then waits
// for read to return.
func Go(ctx context.Context, read func(context.Context)) io.Closer {
	r := &background{}
	ctx, r.cancel = context.WithCancel(context.WithoutCancel(ctx))
	r.running.Go(func() { read(ctx) })
	return r
}

type background struct {
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func (r *background) Close() error {
	r.cancel()
	r.running.Wait()
	return nil
}
