// SPDX-License-Identifier: Apache-2.0

package queue_test

import (
	"slices"
	"testing"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// The Kafka listener sends no receipts. The ack wait of 30 s then counts from the end of the write.
func TestAckWaitStartsAfterTheWriteWithoutReceipts(t *testing.T) {
	onHost(t, func(t *testing.T, r *onDisk) {
		x := r.consume(10)
		x.c.shut()
		if err := r.push(0, nil, batch.Record{Value: make([]byte, 200<<10)}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Second)
		x.c.open()
		time.Sleep(25 * time.Second)
		if got := x.poll(); len(got) != 1 || !x.settle(wire.SettleAck, got[0]) {
			t.Errorf("got %d deliveries, want one whose ack counts", len(got))
		}
	})
}

func TestExpiredClaimsAreNotWritten(t *testing.T) {
	onHost(t, func(t *testing.T, r *onDisk) {
		x := r.consume(10)
		x.c.shut()
		for range 4 {
			if err := r.push(0, nil, batch.Record{Value: make([]byte, 200<<10)}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(40 * time.Second)
		x.c.open()
		if got := x.poll(); len(got) != 1 {
			t.Fatalf("got %d deliveries before the consumer responded to the notice, want the blocked one", len(got))
		}
		x.lane.Flow(&wire.Flow{MaxInFlight: 10})
		got := x.poll()
		if len(got) != 5 {
			t.Fatalf("got %d deliveries, want the blocked one and 4 redeliveries", len(got))
		}
		attempts := make([]uint32, 4)
		for _, m := range got[1:] {
			attempts[m.offset] = m.attempt
			if !x.settle(wire.SettleAck, m) {
				t.Errorf("the ack of message %d was refused", m.offset)
			}
		}
		if !slices.Equal(attempts, []uint32{2, 1, 1, 1}) {
			t.Errorf("redelivered at attempts %v; only the message that was being written may have begun", attempts)
		}
	})
}
