// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"time"

	"margay.dev/broker/internal/delivery/fanout"
	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Replier sends the responses to publishes. It is called on the shard's loop and must not
// block.
type Replier interface {
	// Answer queues the response to r and reports whether it is the first since the last Flush.
	Answer(r *Request, ack shard.Ack, err *code.Error) (first bool)
	// Flush sends the queued responses. It is called once per commit.
	Flush()
}

// Request is one publish in flight. It owns Buffer, which holds the batch at Buffer[Head:]. The
// same bytes are written to disk and, with a delivery header written in front of them, sent to
// subscribers.
type Request struct {
	Buffer      []byte
	Head        int
	Publish     shard.Publish
	Correlation uint64
	Lane        Replier
	Began       time.Time // arrival time
	System      bool      // the log holds Margay's own state
}

func sizeOf(reqs []*Request) (n int64) {
	for _, r := range reqs {
		n += int64(len(r.Buffer))
	}
	return n
}

// HeadRoom is the space that a request's buffer must leave before the batch for a delivery header.
const HeadRoom = wire.HeaderSize + wire.DeliverHead

// envelopeOf builds the delivery frame of a batch that the core created.
func envelopeOf(b batch.Batch, shardID uint32, mark uint64) *fanout.Envelope {
	frame := wire.AppendFrame(nil, 0, &wire.Deliver{Shard: shardID, Mark: mark, Batch: b})
	return &fanout.Envelope{Frame: frame, Batch: batch.Batch(frame[HeadRoom:]), Shard: shardID, Mark: mark}
}

// envelope turns a committed request into its delivery frame, in place.
func (r *Request) envelope(shardID uint32, mark uint64) *fanout.Envelope {
	b := batch.Batch(r.Buffer[r.Head:])
	frame := r.Buffer[r.Head-HeadRoom:]
	d := wire.Deliver{Shard: shardID, Mark: mark, Batch: b}
	d.AppendHead(frame[:0])
	return &fanout.Envelope{Frame: frame, Batch: b, Shard: shardID, Mark: mark}
}
