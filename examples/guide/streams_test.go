// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"testing"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/margaytest"
)

func TestCreateStreamAndCompress(t *testing.T) {
	node, ctx := margaytest.Start(t), t.Context()
	api, err := admin.FromContext(node.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	if err := createStream(ctx, api); err != nil {
		t.Fatal(err)
	}
	if _, err := compressed(node.Connect()).Publish(ctx, client.Record{Value: make([]byte, 100_000)}); err != nil {
		t.Fatal(err)
	}
	usage, err := api.QuotaUsage(ctx, "default/default/orders")
	if err != nil {
		t.Fatal(err)
	}
	if n := *usage.Used.StoredBytes; n == 0 || n > 10_000 {
		t.Errorf("100,000 zeros take %d bytes", n)
	}
}
