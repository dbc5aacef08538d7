// SPDX-License-Identifier: Apache-2.0

package session

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"margay.dev/wire"
)

// largeWrites counts the bytes written in pieces of several TLS records.
type largeWrites struct {
	net.Conn
	bytes *atomic.Int64
}

func (c largeWrites) Write(p []byte) (int, error) {
	if len(p) > 2*recordSize {
		c.bytes.Add(int64(len(p)))
	}
	return c.Conn.Write(p)
}

func TestTLSRecordsShareSystemCalls(t *testing.T) {
	b := overSockets.listen(t, Config{}, echo) // a lane on the link may end before it has moved
	var joined atomic.Int64
	c, err := DialTLS(t.Context(), func(_ context.Context, address string) (net.Conn, error) {
		c, err := net.Dial("tcp", address)
		return largeWrites{c, &joined}, err
	}, b.Listener.Addr().String(), b.Client, Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(0, "")
	c.SetMaxFrame(wire.MaxFrame)
	body := make([]byte, 1<<20)
	rand.Read(body)
	if _, got, err := ask(open(t, c), 1, body); err != nil || !bytes.Equal(got, body) {
		t.Fatalf("the echo differs: %d bytes, error %v", len(got), err)
	}
	if n := joined.Load(); n < int64(len(body))/2 {
		t.Errorf("%d of %d bytes were written in joined records", n, len(body))
	}
}

func TestFailedGatherEndsAllWrites(t *testing.T) {
	for _, records := range []int{2, 20} { // the final write fails, or an earlier one
		writes := 0
		g := gatherer{write: func([]byte) (int, error) {
			writes++
			return 0, errStandstill
		}}
		err := g.gather(func() error {
			for range records {
				g.Write(make([]byte, recordSize))
			}
			return nil
		})
		if _, later := g.Write([]byte{1}); !errors.Is(err, errStandstill) || later == nil || writes != 1 {
			t.Errorf("%d records: error %v, then %v, after %d writes", records, err, later, writes)
		}
	}
}
