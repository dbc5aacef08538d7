// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"fmt"
	"math/bits"
	"sync"

	"margay.dev/broker/replica"
	"margay.dev/wire"
)

// These frames pass only between brokers that have announced [Hello.Pieces].
const (
	typePiece   wire.Type = 192
	typeReceipt wire.Type = 193

	pieceHeader = 9
)

// piece is the next part of a message's body. The peer responds to each piece with a [receipt].
type piece struct {
	id    uint32 // id of the message; zero if data is padding
	total uint32 // size of the whole body; zero abandons the message
	kind  replica.Kind
	data  []byte
}

func (*piece) Type() wire.Type { return typePiece }

func (p *piece) Size() int { return pieceHeader + len(p.data) }

func (p *piece) Append(dst []byte) []byte {
	dst = le.AppendUint32(le.AppendUint32(dst, p.id), p.total)
	return append(append(dst, byte(p.kind)), p.data...)
}

// Parse decodes a piece. Its data aliases body.
func (p *piece) Parse(body []byte) error {
	if len(body) < pieceHeader {
		return fmt.Errorf("piece from another broker has only %d bytes", len(body))
	}
	*p = piece{id: le.Uint32(body), total: le.Uint32(body[4:]), kind: replica.Kind(body[8]), data: body[pieceHeader:]}
	return nil
}

// receipt confirms that a piece and all frames before it have been read.
type receipt struct {
	held bool // the reader has waited for its replicas since the last receipt
}

func (*receipt) Type() wire.Type { return typeReceipt }

func (*receipt) Size() int { return 1 }

func (r *receipt) Append(dst []byte) []byte {
	if r.held {
		return append(dst, 1)
	}
	return append(dst, 0)
}

func (r *receipt) Parse(body []byte) error {
	if len(body) != 1 || body[0] > 1 {
		return fmt.Errorf("invalid receipt %.8x from another broker", body)
	}
	r.held = body[0] == 1
	return nil
}

var buffers [33]sync.Pool // buffers[i] holds buffers of 1<<i bytes

// newBuffer returns a buffer of the given length and any content.
func newBuffer(size int) *[]byte {
	class := bits.Len(uint(size))
	buf, _ := buffers[class].Get().(*[]byte)
	if buf == nil {
		buf = new(make([]byte, 1<<class))
	}
	*buf = (*buf)[:size]
	return buf
}

func freeBuffer(buf *[]byte) { buffers[bits.Len(uint(len(*buf)))].Put(buf) }
