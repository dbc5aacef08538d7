// SPDX-License-Identifier: Apache-2.0

package queue

import "margay.dev/wire"

// byteCredit is a consumer's limit on the bytes that its lane carries; see [wire.Flow.ByteLimit].
//
// A group assigns messages without knowing their sizes. The pool therefore grants as many as would fit if they
// were like the last ones. If they are larger, the lane releases the rest without writing them. Holding them
// would keep them from other consumers, and delay the notices behind them.
type byteCredit struct {
	limit uint64 // 0 if the consumer has set none
	sent  uint64
	size  int // bytes per message in the last frame; 0 before the first
}

func (b *byteCredit) spent() bool { return b.limit != 0 && b.sent >= b.limit }

// messages estimates how many more messages may be written, if it can. One more than fit may cross the limit,
// or a large message would never be sent.
func (b *byteCredit) messages() (n int, known bool) {
	switch {
	case b.spent():
		return 0, true
	case b.limit == 0 || b.size == 0:
		return 0, false
	}
	return int(min((b.limit-b.sent-1)/uint64(b.size)+1, wire.MaxInFlight)), true
}

// bytesSpent reports whether the consumer accepts no more bytes at present.
func (p *pool) bytesSpent() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bytes.spent()
}
