// SPDX-License-Identifier: Apache-2.0

package admin_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"margay.dev/client/admin"
)

// This example needs a running `margay serve`, which writes the context "local".
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, err := admin.Named("local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	orders, err := c.EnsureStream(ctx, admin.StreamSpec{Name: "orders", Shards: new(4)})
	if err != nil {
		log.Fatal(err)
	}
	// Passing the version makes the update fail if someone else has changed the stream.
	patch := admin.StreamPatch{MaxAge: new(admin.Duration(7 * 24 * time.Hour))}
	if _, err := c.UpdateStream(ctx, "orders", orders.Version, patch); err != nil {
		log.Fatal(err)
	}
	shards, err := c.Shards(ctx, "orders")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(len(shards), "shards")
	// Prints: 4 shards
}
