// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire"
	"margay.dev/wire/session"
)

func TestRequestEndsAtItsTimeoutIfTheBrokerDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := session.ListenMemory(session.Config{})
		defer broker.Close()
		go func() {
			conn, err := broker.Accept(t.Context())
			if err == nil {
				_, _ = conn.AcceptLane(t.Context()) // and never read it
			}
		}()
		conn, err := broker.Dial(t.Context(), &net.TCPAddr{})
		if err != nil {
			t.Fatal(err)
		}
		n := &Conn{Session: conn}
		defer n.Close()
		if err := n.OpenWrites(t.Context()); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		err = n.Writes.Call(ctx, &wire.Publish{Batch: make([]byte, 1000)}, &wire.Published{})
		if took := time.Since(start); err == nil || took > 2*time.Second || protocol.PartitionError(err).Code != errcode.RequestTimedOut {
			t.Errorf("a publish with a timeout of 1s ended with %v after %v", err, took)
		}
	})
}
