// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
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
	s    *quic.Stream
	conn *quicConn
}

func (q quicStream) Read(p []byte) (int, error) {
	n, err := q.s.Read(p)
	if err != nil {
		err = convert("lane read", err)
	}
	return n, err
}

// Write holds nothing back: QUIC itself gathers small pieces.
func (q quicStream) Write(p []byte, _ bool) (int, error) {
	if len(p) == 0 { // only the state of the stream is asked for
		_, err := q.s.Write(nil)
		return 0, convert("lane write", err)
	}
	written := 0
	for written < len(p) {
		n, err := q.writeChunk(p[written:min(len(p), written+maxChunk)])
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// writeChunk writes p. It fails if no byte is accepted for the write timeout.
func (q quicStream) writeChunk(p []byte) (written int, err error) {
	limit := q.conn.cfg.WriteTimeout
	moved := time.Now()
	for {
		_ = q.s.SetWriteDeadline(time.Now().Add(min(watchEvery, limit))) // never fails on an open stream; the write tells
		n, err := q.s.Write(p[written:])
		q.conn.path.wrote(n)
		written += n
		if err != nil {
			err = convert("lane write", err)
		}
		if !errors.Is(err, code.Timeout) {
			return written, err
		}
		if written == len(p) {
			return written, nil // quic-go reports the deadline even if it has just taken the last byte
		}
		if now := time.Now(); n > 0 {
			moved = now
		} else if now.Sub(moved) >= limit {
			return written, err
		}
	}
}

func (q quicStream) SetReadDeadline(t time.Time) error { return q.s.SetReadDeadline(t) }
func (q quicStream) Finish() error                     { return q.s.Close() }
func (q quicStream) Done() <-chan struct{}             { return q.s.Context().Done() }

// CancelRead and Cancel: both directions must end on both sides, or QUIC counts the stream as open for
// ever and the connection runs out of them.
func (q quicStream) CancelRead(c code.Code) { q.s.CancelRead(quic.StreamErrorCode(c)) }

func (q quicStream) Cancel(c code.Code) {
	q.s.CancelWrite(quic.StreamErrorCode(c))
	q.s.CancelRead(quic.StreamErrorCode(c))
}

func (q quicStream) Release() { q.s.ReleaseStreamCredit() }
