// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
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
		if plan, err := w.q.PreparePurge(t.Context()); err != nil || plan.Messages != 6 {
			t.Errorf("a purge's plan is %+v, %v; want 6 messages", plan, err)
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
