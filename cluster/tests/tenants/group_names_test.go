// SPDX-License-Identifier: Apache-2.0

package tenants

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestConsumerOfSomeKeysCreatesOnlyGroupsOfItsName(t *testing.T) {
	scenario.Run(t, testConsumerOfSomeKeysCreatesOnlyGroupsOfItsName)
}

func testConsumerOfSomeKeysCreatesOnlyGroupsOfItsName(t *testing.T) {
	s, ctx := startSite(t), await.Within(t)
	all := s.logs(2).Queue("jobs")
	mine := client.GroupConfig{Filter: client.MatchKeys("device/d1/#")}
	s.do(func() error { return all.Group("inbox").Ensure(ctx, mine) })
	key := s.key("d1", "consume:prod/jobs:device/{id}/#")
	q := s.connect(key).Queue("jobs")
	rest, err := s.rest(key).Groups("jobs")
	s.must(err)
	settings := control.GroupSettings{Filter: &control.KeyFilter{Patterns: mine.Filter.Patterns}}

	for name, want := range map[string]error{
		"workers": code.PermissionDenied, "d10": code.PermissionDenied, "d1": nil, "d1-alerts": nil, "inbox": nil,
	} {
		if err := errOf(rest.Create(ctx, control.GroupSpec{Name: name, Settings: settings})); !errors.Is(err, want) {
			t.Errorf("declare %s over REST: got %v, want %v", name, err, want)
		}
		if err := q.Group(name).Ensure(ctx, mine); !errors.Is(err, want) {
			t.Errorf("declare %s: got %v, want %v", name, err, want)
		}
	}
	if groups, err := all.Groups(ctx); err != nil || len(groups) != 3 {
		t.Errorf("the queue has %d groups, want 3: %v", len(groups), err)
	}
}

// Clients copy a group into added shards, whose leaders are not the first shard's.
func TestGroupOfAnotherNameFollowsItsStreamsGrowth(t *testing.T) {
	bubble.Run(t, 1, func(t *testing.T, b *bubble.Bubble) {
		entry, _ := b.StartBrokers()
		s, ctx := &site{t: t}, await.Within(t)
		entry.Create(control.StreamSpec{Name: "s", Shards: new(1)})
		mine := client.GroupConfig{Filter: client.MatchKeys("device/d1/#")}
		s.must(entry.Connect().Queue("s").Group("inbox").Ensure(ctx, mine))
		grow := control.LogPatch{Shards: new(6), MoveKeys: true}
		s.must(errOf(entry.API().Logs(control.PresetStream).Update(ctx, "default", "default", "s", 0, grow)))
		time.Sleep(3 * time.Second)
		const records = 30
		publisher := entry.Connect().Publisher("s")
		for i := range records {
			publisher.PublishAsync(ctx, client.Record{Key: fmt.Append(nil, "device/d1/", i)})
		}
		s.must(publisher.Flush(ctx))

		spec := control.APIKeySpec{Name: "d1", Grants: s.grants("consume:default/s:device/d1/#")}
		key, err := entry.API().Tenancy().Keys("default").Create(ctx, spec)
		s.must(err)
		device := entry.Context()
		device.APIKey = key.Secret
		q := entry.Connect(client.WithContext(device), client.WithHTTPConn(b.Network.Dial)).Queue("s")
		if err := q.Group("workers").Ensure(ctx, mine); !errors.Is(err, code.PermissionDenied) {
			t.Errorf("create a group of another name: %v", err)
		}
		inbox, err := q.Consume(ctx, "inbox")
		s.must(err)
		defer inbox.Close()
		received := 0
		for m, err := range inbox.Messages(ctx) {
			s.must(err)
			s.must(m.Ack(ctx))
			received++
			if received == records {
				return
			}
		}
	})
}
