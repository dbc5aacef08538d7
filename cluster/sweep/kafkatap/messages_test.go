// SPDX-License-Identifier: Apache-2.0

package kafkatap

import (
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestTransactionHasOneNameInAnyOrderOfItsRequests(t *testing.T) {
	t.Parallel()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	relay := Start(Config{Listener: listener, Seen: NewBeginnings()})
	defer relay.Close()
	records := &kmsg.ProduceRequest{TransactionID: new("t"), Topics: []kmsg.ProduceRequestTopic{{Topic: "out"}}}
	offsets := &kmsg.TxnOffsetCommitRequest{TransactionalID: "t", Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "in"}}}
	for _, c := range []struct {
		name       string
		requests   []kmsg.Request
		log, alias string
	}{
		{"records first", []kmsg.Request{records, offsets}, "in", "in"},
		{"offsets first", []kmsg.Request{offsets, records}, "in", "out"},
		{"no offsets", []kmsg.Request{records}, "out", "out"},
	} {
		for _, request := range c.requests {
			relay.operations(request)
		}
		events := relay.operations(&kmsg.EndTxnRequest{TransactionalID: "t", Commit: true})
		if len(events) != 1 || events[0].Log != c.log {
			t.Errorf("%s: got %v, want a commit of %s", c.name, events, c.log)
		} else if events[0].Alias != c.alias {
			t.Errorf("%s: got the alias %q, want %q", c.name, events[0].Alias, c.alias)
		}
	}
}
