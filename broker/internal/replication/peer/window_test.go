// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/internal/replication/linkhealth"
	"margay.dev/broker/replica"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// farLane is an outbox on a link of unlimited rate, with a round trip of 20 ms.
type farLane struct {
	*outbox
	receipts []time.Time // when each arrives
}

func newFarLane() *farLane {
	l := new(farLane)
	l.outbox = newOutbox(func(f wire.Frame) {
		if f.Type() == typePiece {
			l.receipts = append(l.receipts, time.Now().Add(20*time.Millisecond))
		}
	}, new(tape).flushed)
	return l
}

// repeat sends m every millisecond for the given time.
func (l *farLane) repeat(t *testing.T, m *replica.Message, d time.Duration) {
	t.Helper()
	for range d.Milliseconds() {
		l.send(m)
		time.Sleep(time.Millisecond)
		for len(l.receipts) > 0 && !l.receipts[0].After(time.Now()) {
			l.receipts = l.receipts[1:]
			if err := l.confirm(receipt{}); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func appendOf(size int) *replica.Message {
	return &replica.Message{Kind: replica.Append, Batches: []batch.Batch{make([]byte, size)}}
}

func TestSteadyRequestsStarveNoTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, request := newFarLane(), sized(1, 0, 300)
		l.repeat(t, request, 2*minTripAge)
		l.send(appendOf(1 << 20))
		l.repeat(t, request, time.Second)
		if waits, _ := l.Backlog(control.ShardRef{}); waits {
			t.Errorf("%d bytes still wait", l.held)
		}
	})
}

func TestSteadyWritesDoNotMakeALinkSeemSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, write := newFarLane(), appendOf(300)
		l.repeat(t, write, 2*minTripAge)
		l.BeginTest()
		l.repeat(t, write, 2*time.Second)
		if speed := l.EndTest(); speed.Rate < linkhealth.AmpleRate {
			t.Errorf("measured %+v", speed)
		}
	})
}
