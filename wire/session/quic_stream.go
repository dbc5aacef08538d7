// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"os"
	"time"

	"github.com/quic-go/quic-go"

	"margay.dev/wire/code"
)

const (
	// maxChunk is how much is handed to QUIC under one deadline.
	maxChunk = 256 << 10
	// watchEvery is how often a blocked write checks for progress.
	watchEvery = time.Second
)

// quicStream is the stream of a lane over QUIC.
type quicStream struct {
	s        *quic.Stream
	conn     *quicConn
	priority streamPriority
}

func (c *quicConn) newLane(s *quic.Stream) *Lane {
	return newLane(c.shared, &quicStream{s: s, conn: c})
}

func (q *quicStream) Read(p []byte) (int, error) {
	n, err := q.s.Read(p)
	q.conn.progress.read(n, true) // QUIC's idle timeout ends the reads of a backlog
	if err != nil {
		err = convert("lane read", err)
	}
	return n, err
}

// Write ignores more, because QUIC combines small writes itself.
func (q *quicStream) Write(p []byte, _ bool) (int, error) {
	if len(p) == 0 { // only returns the stream's error
		_, err := q.s.Write(nil)
		return 0, convert("lane write", err)
	}
	bulk := q.priority.begin(len(p))
	defer q.priority.end(q.s)
	written := 0
	for written < len(p) {
		n, err := q.writeChunk(p[written:min(len(p), written+maxChunk)], bulk)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// tryWrite writes all of p or nothing, without blocking. A blocking write reports any error.
func (q *quicStream) tryWrite(p []byte) bool {
	if q.s.TryWriteAll(p) != nil {
		return false
	}
	q.conn.path.wrote(len(p))
	return true
}

// writeChunk writes p. It fails if no byte is accepted for the write timeout.
func (q *quicStream) writeChunk(p []byte, bulk bool) (written int, err error) {
	limit := q.conn.cfg.WriteTimeout
	// A starved lane needs a second step before the timeout.
	step := min(watchEvery, limit/2)
	moved := time.Now()
	starved := false
	for {
		q.priority.yield(q.s, bulk && !starved)
		began := time.Now()
		_ = q.s.SetWriteDeadline(began.Add(step)) // never fails on an open stream; Write reports a closed one
		n, err := q.s.Write(p[written:])
		q.conn.path.wrote(n)
		q.conn.progress.wrote(n, began)
		written += n
		// Not by its code: the peer may have reset the lane with code.Timeout, and then no write blocks.
		expired := errors.Is(err, os.ErrDeadlineExceeded)
		if err != nil {
			err = convert("lane write", err)
		}
		if !expired {
			return written, err
		}
		if written == len(p) {
			return written, nil // quic-go reports the deadline even if it has just taken the last byte
		}
		starved = n == 0
		if now := time.Now(); n > 0 {
			moved = now
		} else if now.Sub(moved) >= limit {
			return written, err
		}
	}
}

func (q *quicStream) SetReadDeadline(t time.Time) error { return q.s.SetReadDeadline(t) }
func (q *quicStream) Finish() error                     { return q.s.Close() }
func (q *quicStream) Done() <-chan struct{}             { return q.s.Context().Done() }

// CancelRead ends the inbound direction. QUIC counts a stream against the connection's limit until
// both directions have ended on both sides.
func (q *quicStream) CancelRead(c code.Code) { q.s.CancelRead(quic.StreamErrorCode(c)) }

func (q *quicStream) Cancel(c code.Code) {
	q.s.CancelWrite(quic.StreamErrorCode(c))
	q.s.CancelRead(quic.StreamErrorCode(c))
}

func (q *quicStream) Release() { q.s.ReleaseStreamCredit() }
