// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"io"
	"sync"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	firstBuffer = 128
	smallBuffer = 2 << 10
	bigBuffer   = 64 << 10
	// firstBody is the most that is allocated for a body before any of it arrives. The buffer then
	// grows fourfold as needed, which copies about a third of the body again.
	firstBody = 64 << 10
)

// inbound is the reading side of a lane, owned by its reader.
type inbound struct {
	// unread aliases small or big.
	unread []byte
	// An idle lane reads into its own small buffer. Most lanes receive only a few short frames, so it
	// starts at firstBuffer, and doubles after each read that fills it, up to smallBuffer. A read that
	// fills that indicates a burst, during which the lane borrows a big buffer from the pool. This
	// keeps idle lanes cheap and lets busy ones make few reads.
	small []byte
	big   *[bigBuffer]byte
	full  bool
	// head collects a header that arrives in pieces.
	head [wire.HeaderSize]byte
	// rest is the number of unread bytes in the current frame's body.
	rest uint32
}

var bigBuffers = sync.Pool{New: func() any { return new([bigBuffer]byte) }}

// ReadHeader skips the rest of the previous frame and returns the next header. It has no timeout.
// It returns [io.EOF] if the peer has finished cleanly. An invalid header, or a body above the
// limit set by [Conn.SetMaxFrame], ends the connection.
func (l *Lane) ReadHeader() (wire.Header, error) {
	for {
		h, err := l.nextHeader()
		if !l.isFiller(h) {
			return h, err
		}
	}
}

func (l *Lane) nextHeader() (wire.Header, error) {
	if err := l.Skip(l.in.rest); err != nil {
		return wire.Header{}, err
	}
	if len(l.in.unread) == 0 {
		if err := l.fill(); err != nil {
			return wire.Header{}, err
		}
	}
	var raw [wire.HeaderSize]byte
	if len(l.in.unread) >= len(raw) {
		l.in.unread = l.in.unread[copy(raw[:], l.in.unread):]
	} else {
		if err := l.readFull(l.in.head[:]); err != nil {
			return wire.Header{}, err
		}
		raw = l.in.head
	}
	h, err := wire.ParseHeader(raw)
	if limit := l.shared.maxFrame.Load(); err == nil && h.Size > limit {
		err = code.New(code.Protocol, "frame %s: body of %d bytes exceeds %d", h.Type, h.Size, limit).
			With(code.DetailLimit, uint64(limit))
	}
	if err != nil {
		l.shared.link.abort(code.Protocol, code.From(err).Message)
		return wire.Header{}, err
	}
	l.in.rest = h.Size
	return h, nil
}

// ReadBody fills dst with the next len(dst) bytes of the body. It fails if fewer remain. Bytes go
// from the transport into dst with one copy.
func (l *Lane) ReadBody(dst []byte) error {
	if len(dst) > int(l.in.rest) {
		return code.New(code.Internal, "read frame body: requested %d bytes, but only %d remain", len(dst), l.in.rest)
	}
	if err := l.readFull(dst); err != nil {
		return err
	}
	l.in.rest -= uint32(len(dst))
	return nil
}

// AppendBody appends the rest of the body to dst. It allocates in proportion to the bytes received,
// not to the size that the header declares.
func (l *Lane) AppendBody(dst []byte) ([]byte, error) {
	for l.in.rest > 0 {
		n := int(l.in.rest)
		if spare := cap(dst) - len(dst); spare < n {
			if spare == 0 {
				dst = grow(dst, n)
			}
			n = min(n, cap(dst)-len(dst))
		}
		dst = dst[:len(dst)+n]
		if err := l.ReadBody(dst[len(dst)-n:]); err != nil {
			return nil, err
		}
	}
	return dst, nil
}

// grow adds capacity for up to n bytes to dst: firstBody at first, then four times its length in
// total.
func grow(dst []byte, n int) []byte {
	out := make([]byte, len(dst), len(dst)+min(n, max(firstBody, 3*len(dst))))
	copy(out, dst)
	return out
}

// Skip discards the next n bytes of the body.
func (l *Lane) Skip(n uint32) error {
	if n > l.in.rest {
		return code.New(code.Internal, "skip frame body: requested %d bytes, but only %d remain", n, l.in.rest)
	}
	for n > 0 {
		if len(l.in.unread) == 0 {
			if err := l.fillSoon(); err != nil {
				return err
			}
		}
		k := min(int(n), len(l.in.unread))
		l.in.unread = l.in.unread[k:]
		l.in.rest -= uint32(k)
		n -= uint32(k)
	}
	return nil
}

// readFull fills dst in the middle of a frame, first from the buffer and then from the stream.
func (l *Lane) readFull(dst []byte) error {
	n := copy(dst, l.in.unread)
	l.in.unread = l.in.unread[n:]
	if n == len(dst) {
		return nil
	}
	for n < len(dst) {
		// Read a small remainder through the buffer, so that the same read fetches later frames.
		if len(dst)-n < smallBuffer {
			if err := l.fillSoon(); err != nil {
				return err
			}
			k := copy(dst[n:], l.in.unread)
			l.in.unread = l.in.unread[k:]
			n += k
			continue
		}
		l.deadline()
		k, err := l.read(dst[n:])
		n += k
		if err != nil && n < len(dst) {
			return insideFrame(err)
		}
	}
	return l.stream.SetReadDeadline(time.Time{})
}

// fillSoon is fill with ReadTimeout, for use in the middle of a frame.
func (l *Lane) fillSoon() error {
	l.deadline()
	if err := l.fill(); err != nil {
		return insideFrame(err)
	}
	return l.stream.SetReadDeadline(time.Time{})
}

func (l *Lane) deadline() {
	// This never fails on an open stream. On a closed one, the read reports the error.
	_ = l.stream.SetReadDeadline(time.Now().Add(l.shared.cfg.ReadTimeout))
}

// fill reads once into the empty buffer.
func (l *Lane) fill() error {
	in := &l.in
	buf := in.nextBuffer()
	n, err := l.read(buf)
	in.unread = buf[:n]
	in.full = n == len(buf)
	if n > 0 {
		return nil // the next read repeats any error
	}
	if in.big != nil {
		bigBuffers.Put(in.big)
		in.big, in.full = nil, false
	}
	return err
}

// nextBuffer returns the buffer for the next read, whose size follows from the previous read.
func (in *inbound) nextBuffer() []byte {
	switch {
	case !in.full && in.big != nil:
		bigBuffers.Put(in.big)
		in.big = nil
	case in.full && len(in.small) < smallBuffer:
		in.small = make([]byte, 2*len(in.small))
	case in.full && in.big == nil:
		in.big = bigBuffers.Get().(*[bigBuffer]byte)
	}
	if in.big != nil {
		return in.big[:]
	}
	return in.small
}

func (l *Lane) read(p []byte) (int, error) {
	n, err := l.stream.Read(p)
	if n > 0 {
		l.shared.cfg.Stats.BytesIn.Add(uint64(n))
	} else if err == nil {
		err = io.ErrNoProgress
	}
	return n, err
}

// insideFrame turns io.EOF in the middle of a frame into a protocol error.
func insideFrame(err error) error {
	if errors.Is(err, io.EOF) {
		return code.New(code.Protocol, "lane read: the peer closed the lane in the middle of a frame")
	}
	return err
}

// AppendBodyInSteps is like [Lane.AppendBody], and calls progress whenever a part of a large body has
// arrived.
func (l *Lane) AppendBodyInSteps(dst []byte, progress func()) ([]byte, error) {
	const step = 4 * wait.Step
	for l.in.rest > step {
		if len(dst) == cap(dst) {
			dst = grow(dst, int(l.in.rest))
		}
		have := len(dst)
		dst = dst[:min(have+step, cap(dst))]
		if err := l.ReadBody(dst[have:]); err != nil {
			return nil, err
		}
		progress()
	}
	return l.AppendBody(dst)
}
