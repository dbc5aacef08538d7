// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"testing"

	"margay.dev/broker/ingress"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// announce makes the routing table show the log's only shard with these numbers.
func (f *front) announce(table *router.Table, shards, next int) {
	rl, _ := f.rig.Table.Load().ByID(router.LogID(f.log.ID))
	grown, log := *rl, f.log
	log.FirstShards, log.Shards, log.NextShards = 1, shards, next
	grown.Info = &log
	table.Swap(router.New(table.Load().Version()+1, "n1", []*router.Log{&grown}))
}

// startAnnouncing starts a broker of a cluster, whose routing table the test controls.
func startAnnouncing(t *testing.T) (*front, *router.Table) {
	table := router.NewTable("n1")
	return start(t, func(c *ingress.Config) {
		table.Swap(c.Table.Load())
		c.Table, c.Peers = table, &ingress.Peers{}
	}), table
}

func TestReadsByKeyWaitForAnnouncedShards(t *testing.T) {
	f, table := startAnnouncing(t)
	c, _ := f.client()
	l := f.lane(c)
	get := wire.Get{Log: f.log.ID, Keys: [][]byte{{'k'}}}

	// Another broker may have added the shards already, and stored the key there.
	f.announce(table, 1, 4)
	f.wantRefusal(l, &get, code.Unsupported)
	f.wantRefusal(l, (*wire.GetNewest)(&get), code.Unavailable)
	f.wantRefusal(l, &wire.Offsets{Log: f.log.ID, Shard: 3}, code.Unavailable)
	f.wantRefusal(l, &wire.Offsets{Log: f.log.ID, Shard: 4}, code.NotFound)

	f.announce(table, 4, 0)
	var newest wire.Newest
	if f.want(l, (*wire.GetNewest)(&get), &newest); newest.Shards != 4 {
		t.Errorf("the response reports %d shards, want 4", newest.Shards)
	}
}
