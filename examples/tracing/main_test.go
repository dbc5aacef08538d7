// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"log"
	"testing"

	"margay.dev/client/admin"
	"margay.dev/examples/internal/exampletest"
)

func TestExample(t *testing.T) {
	got := exampletest.RunStream(t, "orders", 4, func(ctx context.Context, out *log.Logger) error {
		a, err := admin.Named("local")
		if err != nil {
			return err
		}
		defer a.Close()
		if _, err := a.CreateQueue(ctx, admin.QueueSpec{Name: "receipts"}); err != nil {
			return err
		}
		return run(ctx, out)
	})
	const want = `checkout (internal)
  publish orders (producer)
    process orders (consumer)
      push receipts (producer)
        process receipts (consumer)
`
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
