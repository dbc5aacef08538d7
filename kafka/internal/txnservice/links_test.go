// SPDX-License-Identifier: Apache-2.0

package txnservice

import "testing"

func TestTenantCannotFillTheConnectionToABroker(t *testing.T) {
	var links brokerLinks
	busy := linkShare{"b1", "acme"}
	for range maxTenantCalls {
		if err := links.beginCall(busy); err != nil {
			t.Fatal(err)
		}
	}
	if links.beginCall(busy) == nil {
		t.Error("a tenant has exceeded its share")
	}
	links.endCall(busy)
	for _, share := range []linkShare{{"b1", "other"}, {"b2", "acme"}, busy} {
		if err := links.beginCall(share); err != nil {
			t.Errorf("%v: %v", share, err)
		}
	}
}
