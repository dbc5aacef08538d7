// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"testing"

	"margay.dev/client"
	"margay.dev/client/clienttest"
)

// This test needs neither a broker nor a database.
func TestPaymentIsSettledByTheProvidersResponse(t *testing.T) {
	for response, want := range map[error]clienttest.Action{
		nil:                   clienttest.Acked,
		errDeclined:           clienttest.Rejected,
		errBusy:               clienttest.Postponed,
		errors.New("timeout"): clienttest.Nacked,
	} {
		paid := false
		c := cashier{
			charge:   func(context.Context, string, int64) error { return response },
			markPaid: func(context.Context, order) error { paid = true; return nil },
		}
		m := clienttest.NewMessage(client.Record{Value: []byte(`{"id": "1", "cents": 1250}`)})
		got := clienttest.Handle(t.Context(), client.JSON(c.pay), m)
		if got.Action != want || paid != (response == nil) {
			t.Errorf("after %v: the job is %s and paid is %v, want %s", response, got.Action, paid, want)
		}
	}
}
