// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/kafka/internal/errcode"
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
		n := &native{conn: conn}
		defer n.close()
		lane, err := n.openCaller(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		err = lane.call(ctx, &wire.Publish{Batch: make([]byte, 1000)}, &wire.Published{})
		if took := time.Since(start); err == nil || took > 2*time.Second || partitionError(err).Code != errcode.RequestTimedOut {
			t.Errorf("a publish with a timeout of 1s ended with %v after %v", err, took)
		}
	})
}
