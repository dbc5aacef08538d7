// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"margay.dev/broker/group"
	"margay.dev/broker/ingress"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/shard"
	"margay.dev/router"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

func queueLog() control.Log {
	return hosttest.Log(func(l *control.Log) { l.Keep = control.KeepUnsettled })
}

// grow gives the log of a single node more shards, and waits until they have a leader.
func (f *front) grow(shards int) {
	f.log.FirstShards, f.log.Shards = 1, shards
	f.rig.Plane.Set(f.log)
	for i := range shards {
		f.rig.Shard(f.log.ID, uint32(i))
	}
}

func TestAddedShardsAdoptTheGroupsOfShardZero(t *testing.T) {
	f := startWith(t, queueLog(), nil)
	call := f.as("good")
	var created wire.GroupDone
	err := errors.Join(
		call(&wire.GroupCommand{ID: [16]byte{1}, Log: f.log.ID, Op: wire.GroupCreate, Group: "g"}, &created),
		call(&wire.GroupCommand{ID: [16]byte{2}, Log: f.log.ID, Op: wire.GroupPause, Group: "g"}, &wire.GroupDone{}))
	if err != nil || created.Shards != 0 {
		t.Fatalf("before the growth: %+v, %v", created, err)
	}
	f.grow(2)
	f.grow(4)
	for i := range uint32(4) {
		var got wire.GroupInfos
		if err := call(&wire.GroupQuery{Log: f.log.ID, Shard: i, Group: "g", Limit: 1}, &got); err != nil {
			t.Fatalf("shard %d: %v", i, err)
		}
		if x := got.Infos[0]; x.ID != created.GroupID || !x.Settings.Paused {
			t.Errorf("shard %d has %+v, want the paused group %d", i, x, created.GroupID)
		}
	}
}

// grantless accepts the token of a broker that has no grant, and otherwise acts like [parseClaims].
func grantless(tok string) (*token.Claims, error) {
	if tok != "relay" {
		return parseClaims(tok)
	}
	claims, err := parseClaims("none")
	claims.Tenant = ""
	return claims, err
}

func TestAddedShardReadsEveryPageFromAnotherBroker(t *testing.T) {
	const groups = wire.MaxGroupInfos + 1
	first := startWith(t, queueLog(), func(c *ingress.Config) { c.Verifier = verifyFunc(grantless) })
	for i := range uint64(groups) {
		create := group.Command{ID: [16]byte{1, byte(i), byte(i >> 8)}, Op: group.Create, Name: fmt.Sprint("g", i), Group: i + 1}
		if _, err := first.rig.Shard(first.log.ID, 0).Do(hosttest.Within(t), func(to any) shard.Event {
			create.To = to
			return &shard.GroupCommand{Command: create}
		}); err != nil {
			t.Fatal(err)
		}
	}
	relay, query := first.as("relay"), &wire.GroupQuery{Log: first.log.ID, Limit: 1}
	if err := relay(query, &wire.GroupInfos{}); err == nil {
		t.Error("a broker may list the groups of a queue that has not grown")
	}
	first.grow(2)
	if err := relay(&wire.GroupCommand{ID: [16]byte{2}, Log: first.log.ID, Op: wire.GroupDelete, Group: "g0"}, &wire.GroupDone{}); err == nil {
		t.Error("a broker may delete a group")
	}
	if err := first.as("other *:other/*")(query, &wire.GroupInfos{}); err == nil {
		t.Error("another tenant may list the groups")
	}

	second := openFront(t, first.log)
	added := second.rig.Shard(first.log.ID, 1)
	routes := &router.Log{ID: router.LogID(first.log.ID), Name: first.log.FullName(), Info: &second.log, Shards: []router.Shard{
		{Leader: "n2", Address: first.addr, Generation: 1}, {Leader: "n1", Generation: 1, Handle: added},
	}}
	attempts := 0
	second.serve(func(c *ingress.Config) {
		c.Table = router.NewTable("n1")
		c.Table.Swap(router.New(1, "n1", []*router.Log{routes}))
		c.Peers = &ingress.Peers{
			Dial: func(ctx context.Context, address string) (session.Conn, error) {
				return session.DialQUIC(ctx, nil, address, first.tls, session.Config{})
			},
			RelayToken: func(string) (string, bool) {
				attempts++
				return "relay", attempts > 2 // the first attempts fail
			},
		}
	})
	hosttest.Eventually(t, "the added shard to open", func() bool { return !added.View().Closed })
	if n := added.View().Groups; n != groups {
		t.Errorf("the added shard has %d groups, want %d", n, groups)
	}
}

func TestCommandReportsTheShardsThatExistAfterItsCommit(t *testing.T) {
	table := router.NewTable("n1")
	f := startWith(t, queueLog(), func(c *ingress.Config) {
		table.Swap(c.Table.Load())
		c.Table, c.Peers = table, &ingress.Peers{}
	})
	c, _ := f.client()
	l := f.lane(c)
	f.want(l, &wire.GroupCommand{ID: [16]byte{1}, Log: f.log.ID, Op: wire.GroupCreate, Group: "g"}, &wire.GroupDone{})

	// The announcement arrives while the command is being flushed.
	announce := sync.OnceFunc(func() { f.announce(table, 1, 4) })
	f.fs.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Hook: func(faultfs.Call) { announce() }})
	pause := &wire.GroupCommand{ID: [16]byte{2}, Log: f.log.ID, Op: wire.GroupPause, Group: "g"}
	f.wantRefusal(l, pause, code.Unavailable)

	f.announce(table, 4, 0)
	var done wire.GroupDone
	if f.want(l, pause, &done); !done.Again || done.Shards != 4 {
		t.Errorf("the retry got %+v, want a repeat in 4 shards", done)
	}
}

func TestOnlyACommandForEveryBacklogWaitsForAnAnnouncement(t *testing.T) {
	announced := &control.Log{Shards: 1, FirstShards: 1, NextShards: 4}
	for kind, waits := range map[wire.PositionKind]bool{wire.PositionLatest: true, wire.PositionOffset: false} {
		seek := &wire.GroupCommand{Op: wire.GroupSeek, Position: wire.Position{Kind: kind}}
		if _, err := ingress.ShardsBeforeCommand(seek, announced, true); (err != nil) != waits {
			t.Errorf("a seek to a position of kind %d got %v", kind, err)
		}
	}
}

// Release 0.14 can use a grown stream, and would refuse the field.
func TestCommandInAGrownStreamReportsNoShards(t *testing.T) {
	f, table := startAnnouncing(t)
	f.announce(table, 4, 0)
	var done wire.GroupDone
	if err := f.as("good")(&wire.GroupCommand{ID: [16]byte{1}, Log: f.log.ID, Op: wire.GroupCreate, Group: "g"}, &done); err != nil || done.Shards != 0 {
		t.Errorf("got %+v, %v", done, err)
	}
}
