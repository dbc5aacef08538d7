// SPDX-License-Identifier: Apache-2.0

package clienttest_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/clienttest"
)

func TestProcessReturnsEffectsWithoutABroker(t *testing.T) {
	c := clienttest.NewClient()
	invoices, revenue := c.QueueOf[int]("invoices"), c.Cache("revenue")
	down := errors.New("down")
	bill := func(_ context.Context, tx *client.Tx, cents int, trips *int) error {
		*trips++
		tx.Add(revenue, tx.Key(), int64(cents))
		tx.Push(invoices, tx.Key(), cents, client.Delay(time.Duration(cents)))
		switch cents {
		case 0:
			tx.Delete()
		case 1:
			return down
		case 2:
			return client.RejectMessage(down)
		}
		return nil
	}
	var trips int
	out := clienttest.Process(bill, "van", 250, &trips)
	if out.Err != nil || trips != 1 || out.Added("revenue", "van") != 250 || !slices.Equal(clienttest.Values(out, invoices), []int{250}) || out.Effects[1].Delay != 250 {
		t.Errorf("got %+v and %d trips", out, trips)
	}
	for cents, want := range map[int]clienttest.Processed{1: {Err: down}, 2: {Err: down, Rejected: true}, -1: {Err: client.ErrBadRequest, Rejected: true}} {
		if out := clienttest.Process(bill, "van", cents, &trips); !errors.Is(out.Err, want.Err) || out.Rejected != want.Rejected || out.Effects != nil || trips != 1 {
			t.Errorf("%d cents: got %+v and %d trips, want %+v and 1", cents, out, trips, want)
		}
	}
	if out := clienttest.Process(bill, "van", 0, &trips); !out.Deleted || trips != 0 {
		t.Errorf("got %+v and %d trips after a deletion", out, trips)
	}
}
