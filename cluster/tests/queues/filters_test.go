// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/trio"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// pushKeys stores messages whose bodies are their keys.
func (w *world) pushKeys(keys ...string) {
	w.t.Helper()
	for _, key := range keys {
		w.pushRecord(client.Record{Key: []byte(key), Value: []byte(key)})
	}
}

func TestFilteredGroupCountsShowsAndDeliversOnlyItsMessages(t *testing.T) {
	run(t, &control.QueueSpec{Shards: new(3)}, client.GroupConfig{Filter: client.MatchKeys("eu/#")}, func(t *testing.T, w *world) {
		w.pushKeys("eu/1", "us/1", "eu/2", "us/2", "eu/3")
		w.push("no key")
		w.kill()
		if i := w.info(); i.Ready != 3 || !i.Exact {
			t.Errorf("got %+v", i)
		}
		if _, n, err := w.q.PlanPurge(t.Context()); n != 6 || err != nil {
			t.Errorf("a purge would count %d messages, %v; want 6", n, err)
		}
		var peeked []string
		for m, err := range w.q.Find(t.Context(), client.OfGroup("g")) {
			if err != nil {
				t.Fatal(err)
			}
			peeked = append(peeked, string(m.Value))
		}
		w.are(peeked, "eu/1", "eu/2", "eu/3")
		k := w.consume("k")
		w.are(k.rest(soon+slack(5*time.Second)), "eu/1", "eu/2", "eu/3")

		if err := w.g.Update(t.Context(), client.GroupConfig{MaxAttempts: 3}); err != nil {
			t.Fatal(err)
		}
		w.pushKeys("us/3", "eu/4")
		w.are(k.rest(soon+slack(5*time.Second)), "eu/4")
		if err := w.g.Update(t.Context(), client.GroupConfig{Filter: &client.KeyFilter{}}); err != nil || w.info().Config.Filter != nil {
			t.Fatalf("remove the filter: %+v, %v", w.info().Config, err)
		}
		w.pushKeys("us/4")
		w.are(k.rest(soon+slack(5*time.Second)), "us/4")
	})
}

func TestDeclaringAGroupComparesItsFilter(t *testing.T) {
	run(t, nil, client.GroupConfig{Filter: client.MatchKeys("a", "b")}, func(t *testing.T, w *world) {
		for _, same := range []*client.KeyFilter{nil, client.MatchKeys("b", "a", "b")} {
			if err := w.g.Ensure(t.Context(), client.GroupConfig{Filter: same}); err != nil {
				t.Errorf("%v: %v", same, err)
			}
		}
		for _, other := range []*client.KeyFilter{{}, client.MatchKeys("a")} {
			if err := w.g.Ensure(t.Context(), client.GroupConfig{Filter: other}); !errors.Is(err, client.ErrConflict) {
				t.Errorf("%v: got %v, want a conflict", other, err)
			}
		}
		err := w.q.Group("bad").Ensure(t.Context(), client.GroupConfig{Filter: client.MatchKeys("a/#/b")})
		if !errors.Is(err, code.BadRequest) || !strings.Contains(err.Error(), "a/#/b") {
			t.Errorf("a bad pattern: %v", err)
		}
	})
}

func TestFilterIsRefusedWhileTheFormatVersionIsHeld(t *testing.T) {
	trio.Skip(t, "the setting is a single node's")
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		err := w.g.Update(t.Context(), client.GroupConfig{Filter: client.MatchKeys("a")})
		if !errors.Is(err, code.Unsupported) || !strings.Contains(err.Error(), "max_format") || w.info().Config.Filter != nil {
			t.Errorf("got %v", err)
		}
	}, func(cfg *node.Config) { cfg.MaxFormat = control.FormatTiering })
}

// After such a creation, a client copies the settings that it can see to the shards that lack the group.
func TestClientWithoutFiltersCannotSpreadAFilteredGroup(t *testing.T) {
	t.Parallel()
	n := margaytest.Start(t)
	for _, tc := range []struct {
		queue   string
		shards  int
		filter  *client.KeyFilter
		refused bool
	}{
		{"spread", 2, client.MatchKeys("eu/#"), true},
		{"single", 1, client.MatchKeys("eu/#"), false},
		{"unfiltered", 2, nil, false},
	} {
		hostileQueue(t, n, control.QueueSpec{Name: tc.queue, Shards: &tc.shards})
		if err := n.Connect().Queue(tc.queue).Group("g").Ensure(t.Context(), client.GroupConfig{Filter: tc.filter}); err != nil {
			t.Fatal(err)
		}
		old := newPeerWithoutFilters(t, n, tc.queue, 0)
		lane := old.lane()
		var page wire.GroupInfos
		old.want(lane, &wire.GroupQuery{Log: old.log.Log, Group: "g", Limit: 1}, &page)
		if len(page.Infos) != 1 || page.Infos[0].Settings.Filter != nil {
			t.Errorf("%s: got %+v, want the group without its filter", tc.queue, page.Infos)
		}
		err := old.ask(lane, &wire.GroupCommand{Log: old.log.Log, ID: [16]byte{1}, Op: wire.GroupCreate, Group: "g"}, &wire.GroupDone{})
		if tc.refused != (err != nil) || err != nil && err.Code != code.Unsupported {
			t.Errorf("%s: got %v, want refused = %t", tc.queue, err, tc.refused)
		}
	}
}

// A consumer of 0.9 restores a group that a shard has lost from the listing of another shard.
func TestClientWithoutFiltersRestoresOnlyPlainGroups(t *testing.T) {
	t.Parallel()
	n := margaytest.Start(t)
	hostileQueue(t, n, control.QueueSpec{Name: "q", Shards: new(2)})
	for name, filter := range map[string]*client.KeyFilter{"eu": client.MatchKeys("eu/#"), "plain": nil} {
		if err := n.Connect().Queue("q").Group(name).Ensure(t.Context(), client.GroupConfig{Filter: filter}); err != nil {
			t.Fatal(err)
		}
	}
	lister := newPeerWithoutFilters(t, n, "q", 1)
	var page wire.GroupInfos
	lister.want(lister.lane(), &wire.GroupQuery{Log: lister.log.Log, Shard: 1, Limit: 10}, &page)
	if len(page.Infos) != 2 {
		t.Fatalf("listed %+v", page.Infos)
	}
	old := newPeerWithoutFilters(t, n, "q", 0)
	lane := old.lane()
	for i := range page.Infos {
		x := &page.Infos[i]
		old.want(lane, &wire.GroupCommand{Log: old.log.Log, ID: [16]byte{1, byte(i)}, Op: wire.GroupDelete, Group: x.Name}, &wire.GroupDone{})
		err := old.ask(lane, &wire.GroupCommand{
			Log: old.log.Log, ID: [16]byte{2, byte(i)}, Op: wire.GroupCreate, Group: x.Name, GroupID: x.ID, HasSettings: true, Settings: x.Settings,
		}, &wire.GroupDone{})
		if (x.Name == "eu") != (err != nil) || err != nil && err.Code != code.Unsupported {
			t.Errorf("restore %s: %v", x.Name, err)
		}
	}
}

// Programs that make no calls compare and encode an Ack as they did before it had a tag.
func TestAckOfAPlainPushHasNoLogTag(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		w.pushCall(nil, time.Hour)
		ack, err := w.q.Push(t.Context(), client.Record{})
		w.must(err)
		text, err := json.Marshal(ack)
		w.must(err)
		released := client.Ack{
			Shard: ack.Shard, Offset: ack.Offset, Generation: ack.Generation, AppendTime: ack.AppendTime, Replicas: ack.Replicas,
			Flushed: ack.Flushed, Committed: ack.Committed, Duplicate: ack.Duplicate,
		}
		if ack != released || !strings.HasSuffix(string(text), `"Duplicate":false}`) {
			t.Errorf("got %s", text)
		}
	})
}
