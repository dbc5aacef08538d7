// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"testing"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/margaytest"
)

func TestOrders(t *testing.T) {
	node := margaytest.Start(t) // stops when the test ends
	if _, err := node.Admin().EnsureStream(t.Context(), admin.StreamSpec{Name: "orders"}); err != nil {
		t.Fatal(err)
	}
	orders := node.Connect().Publisher("orders")
	if _, err := orders.Publish(t.Context(), client.Record{Value: []byte("placed")}); err != nil {
		t.Fatal(err)
	}
}
