// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"context"
	"testing"
	"time"

	"margay.dev/broker/ingress"
	"margay.dev/wire"
	"margay.dev/wire/token"
)

func TestSlowTransactionsLeaveCapacityOnABrokersConnection(t *testing.T) {
	f := start(t, func(c *ingress.Config) {
		c.Verifier = verifyFunc(func(string) (*token.Claims, error) {
			return &token.Claims{Subject: "broker", ExpiresAt: time.Now().Add(time.Hour)}, nil
		})
	})
	finish := make(chan struct{})
	defer close(finish)
	f.server.HandleListenerCalls(func(_ context.Context, request []byte) ([]byte, error) {
		if string(request) == "slow" {
			<-finish
		}
		return request, nil
	})
	_, l := f.client()
	for i := range uint64(1024) { // one tenant's share
		if err := l.SendFrame(100+i, &wire.ListenerCall{Body: []byte("slow")}); err != nil {
			t.Fatal(err)
		}
	}
	var reply wire.ListenerReply
	f.want(l, &wire.ListenerCall{Body: []byte("quick")}, &reply)
	if string(reply.Body) != "quick" {
		t.Errorf("got the reply %q", reply.Body)
	}
}
