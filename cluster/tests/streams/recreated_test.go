// SPDX-License-Identifier: Apache-2.0

package streams_test

import (
	"fmt"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/margaytest"
	"margay.dev/router/hash"
	"margay.dev/wire/control"
)

func TestRunningPublisherUsesTheHashOfARecreatedStream(t *testing.T) {
	scenario.Run(t, testRunningPublisherUsesTheHashOfARecreatedStream)
}

func testRunningPublisherUsesTheHashOfARecreatedStream(t *testing.T) {
	const shards = 8
	n, ctx := margaytest.Start(t), within(t)
	create(t, n, control.StreamSpec{Name: "s", Shards: new(shards), Partitioner: new(control.PartitionerXXH64)})
	p := n.Connect().Publisher("s")
	if _, err := p.Publish(ctx, client.Record{Key: []byte("k")}); err != nil {
		t.Fatal(err)
	}
	if err := n.Control().DeleteStream(ctx, control.DefaultTenant, control.DefaultNamespace, "s", 0); err != nil {
		t.Fatal(err)
	}
	create(t, n, control.StreamSpec{Name: "s", Shards: new(shards)})

	futures := map[string]client.Future{}
	for i := range 100 {
		key := fmt.Sprint("k", i)
		futures[key] = p.PublishAsync(ctx, client.Record{Key: []byte(key)})
	}
	for key, f := range futures {
		ack, err := f.Wait(ctx)
		if want := hash.Murmur2Shard([]byte(key), shards); err != nil || ack.Shard != want {
			t.Fatalf("key %s is in shard %d, want %d: %v", key, ack.Shard, want, err)
		}
	}
}
