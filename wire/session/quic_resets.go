// SPDX-License-Identifier: Apache-2.0

package session

import (
	"time"

	"github.com/quic-go/quic-go/qlog"
	"github.com/quic-go/quic-go/qlogwriter"

	"margay.dev/wire/wait"
)

const (
	// resetSize is the size of quic-go's stateless resets. It sends one only for a larger packet.
	resetSize = 42
	// resetQueue is the number of resets that quic-go queues. It drops the packets that would need more.
	resetQueue = 4
	// resetWait limits the reader's wait for that queue.
	resetWait = 5 * time.Millisecond
)

// resetPacer makes a listener's reader wait for the stateless resets that it has queued. After a restart, the
// socket is full of packets of the earlier connections. The reader would drop nearly all of them, and their
// clients would take a live broker for a silent one. Now it drops at most one in five.
//
// It traces the transport, which reports such a drop on the reader's goroutine.
type resetPacer struct {
	// until is when the earlier connections have all timed out. Afterwards, forged packets cannot slow the reader.
	until   time.Time
	written chan struct{} // a signal for each reset that was sent
}

func newResetPacer(cfg Config) *resetPacer {
	p := &resetPacer{written: make(chan struct{}, resetQueue)}
	if cfg.ResetKey != nil {
		p.until = time.Now().Add(cfg.Idle)
	}
	return p
}

// noteWrite is called for each datagram that the listener has sent.
func (p *resetPacer) noteWrite(datagram []byte) {
	if len(datagram) == resetSize {
		wait.Signal(p.written)
	}
}

func (p *resetPacer) RecordEvent(event qlogwriter.Event) {
	if dropped, ok := event.(qlog.PacketDropped); ok && isStray(dropped) && dropped.Raw.Length > resetSize {
		p.awaitQueue()
	}
}

func (p *resetPacer) awaitQueue() {
	if time.Now().After(p.until) {
		return
	}
	for len(p.written) > 0 { // these resets had left the queue already
		<-p.written
	}
	limit := time.NewTimer(resetWait)
	defer limit.Stop()
	for range resetQueue {
		select {
		case <-p.written:
		case <-limit.C:
			return
		}
	}
}

func (*resetPacer) Close() error { return nil }
