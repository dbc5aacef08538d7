// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"testing"

	"margay.dev/broker/ingress"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
)

// announce makes the routing table show the log's only shard with these numbers.
func (f *front) announce(table *router.Table, shards, next int) {
	rl, _ := f.rig.Table.Load().ByID(router.LogID(f.log.ID))
	grown, log := *rl, f.log
	log.FirstShards, log.Shards, log.NextShards = 1, shards, next
	grown.Info = &log
	table.Swap(router.New(table.Load().Version()+1, "n1", []*router.Log{&grown}))
}

func (f *front) clientWith(features wire.Features) session.Conn {
	c := f.dial()
	l := f.lane(c)
	f.want(l, &wire.Hello{VersionMin: wire.Version, VersionMax: wire.Version, Features: features}, &wire.HelloOk{})
	f.want(l, &wire.Auth{Token: "good"}, &wire.AuthOk{})
	return c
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
	l := f.lane(f.clientWith(sessiontest.Features))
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

func TestOldClientEndsWhenShardsAreAnnounced(t *testing.T) {
	f, table := startAnnouncing(t)
	c := f.clientWith(sessiontest.Features &^ wire.FeatureGrowth)
	subscription, subscribe := f.lane(c), &wire.Subscribe{Log: f.log.ID, Shards: []wire.Start{{}}}
	f.want(subscription, subscribe, &wire.Subscribed{})

	f.announce(table, 1, 4)
	var end wire.End
	if f.next(subscription, &end); end.Code != code.Unsupported {
		t.Errorf("the subscription ended with %+v", end)
	}
	for _, request := range []wire.Frame{
		subscribe,
		&wire.Lookup{Name: f.log.FullName()},
		&wire.Publish{Log: f.log.ID, Batch: one(t, 10)},
		&wire.Offsets{Log: f.log.ID},
	} {
		f.wantRefusal(f.lane(c), request, code.Unsupported)
	}
}
