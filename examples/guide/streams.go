// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"context"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
)

func createStream(ctx context.Context, api *admin.Client) error {
	_, err := api.EnsureStream(ctx, admin.StreamSpec{
		Name: "orders", Shards: new(4), MaxAge: new(admin.Duration(30 * 24 * time.Hour)),
	})
	return err
}

func compressed(c *client.Client) *client.Publisher {
	p := c.Publisher("orders", client.WithCompression(client.Zstd))
	return p
}
