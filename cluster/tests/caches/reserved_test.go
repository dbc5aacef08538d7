// SPDX-License-Identifier: Apache-2.0

package caches_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const checkpoint = batch.ProcessorPrefix + "p/at/0/0"

// startState returns a cache of one shard with a default TTL.
func startState(t *testing.T) (*margaytest.Node, *client.Cache) {
	t.Helper()
	n := margaytest.Start(t)
	create(t, n, control.CacheSpec{Name: "c", Shards: new(1), TTL: new(control.Duration(time.Hour))})
	return n, n.Connect().Cache("c")
}

func TestListsAndCountsOmitReservedKeys(t *testing.T) {
	scenario.Run(t, testListsAndCountsOmitReservedKeys)
}

func testListsAndCountsOmitReservedKeys(t *testing.T) {
	_, k := startState(t)
	ctx := within(t)
	recs := []client.Record{pair("a", "1"), pair("margay", "1"), pair("z", "1"), pair(checkpoint, "1")}
	for i := range 5000 { // more than a page
		recs = append(recs, pair(fmt.Sprint(batch.ProcessorPrefix, "p/member/", i), "1"))
	}
	mustCommit(t, k, recs...)
	for selector, want := range map[client.Selector][]string{
		nil:                               {"a", "margay", "z"},
		client.Prefix(""):                 {"a", "margay", "z"},
		client.Pattern("#"):               {"a", "margay", "z"},
		client.Prefix("margay"):           {"margay"},
		client.Pattern("+/p/at/#"):        nil,
		client.Prefix("margay-processor"): nil,
		client.Key(checkpoint):            {checkpoint},

		client.Prefix(batch.ProcessorPrefix + "p/at/"):   {checkpoint},
		client.Pattern(batch.ProcessorPrefix + "+/at/#"): {checkpoint},
	} {
		var selectors []client.Selector
		var opts []client.ListOption
		if selector != nil {
			selectors, opts = append(selectors, selector), append(opts, selector)
		}
		var got []string
		for e, err := range k.List(ctx, opts...) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, e.Key)
		}
		count, err := k.Count(ctx, selectors...)
		if !slices.Equal(got, want) || count != uint64(len(want)) || err != nil {
			t.Errorf("%v: listed %.200q and counted %d, %v; want %q", selector, got, count, err, want)
		}
	}
}

// S10: the rule holds for a snapshot, for live changes and for a history.
func TestWatchesOmitReservedKeys(t *testing.T) { scenario.Run(t, testWatchesOmitReservedKeys) }

func testWatchesOmitReservedKeys(t *testing.T) {
	_, k := startState(t)
	ctx := within(t)
	watch := func(opts ...client.WatchOption) *client.Watch {
		t.Helper()
		w, err := k.Watch(ctx, opts...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(w.Close)
		return w
	}
	wantPuts := func(w *client.Watch, want ...string) {
		t.Helper()
		var got []string
		for ch, err := range w.Changes(ctx) {
			if err != nil {
				t.Fatal(err)
			}
			if ch.Kind == client.Put {
				got = append(got, ch.Entry.Key)
			}
			if len(got) == len(want) {
				break
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	mustCommit(t, k, pair(checkpoint, "1"), pair("z", "1"))
	states, own := watch(client.WithSnapshot()), watch(client.WithSnapshot(), client.Prefix(batch.ProcessorPrefix))
	wantPuts(states, "z")
	wantPuts(own, checkpoint)
	mirror, err := k.Mirror(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer mirror.Close()
	position := watch().Position()

	versions := mustCommit(t, k, pair(checkpoint, "2"), pair("y", "2"))
	wantPuts(states, "y")
	wantPuts(own, checkpoint)
	wantPuts(watch(client.FromPosition(position)), "y")
	if err := mirror.WaitFor(ctx, "y", versions[1]); err != nil || mirror.Len() != 2 {
		t.Errorf("the mirror has %d keys, %v; want 2", mirror.Len(), err)
	}
	if err := mirror.WaitFor(ctx, checkpoint, versions[0]); !errors.Is(err, client.ErrBadRequest) {
		t.Errorf("a wait for a hidden key returned %v", err)
	}
}

func TestCheckpointOutlivesDeletesAndTheDefaultTTL(t *testing.T) {
	scenario.Run(t, testCheckpointOutlivesDeletesAndTheDefaultTTL)
}

func testCheckpointOutlivesDeletesAndTheDefaultTTL(t *testing.T) {
	n, k := startState(t)
	ctx := within(t)
	const lease, definition = batch.ProcessorPrefix + "p/lock/0", batch.ProcessorPrefix + "definition"
	mustCommit(t, k, pair("a", "1"), pair("margay", "1"), pair(checkpoint, "1"), pair(lease, "1", client.TTL(time.Minute)))
	if _, err := k.Put(ctx, definition, nil); err != nil {
		t.Fatal(err)
	}
	if count, err := k.DeletePrefix(ctx, "margay"); count != 1 || err != nil {
		t.Errorf("DeletePrefix deleted %d keys, %v; want 1", count, err)
	}
	if count, err := k.DeleteAll(ctx); count != 1 || err != nil {
		t.Errorf("DeleteAll deleted %d keys, %v; want 1", count, err)
	}
	if _, err := k.DeletePrefix(ctx, batch.ProcessorPrefix); !errors.Is(err, client.ErrBadRequest) {
		t.Errorf("deleting the reserved keys returned %v", err)
	}
	c := n.Connect()
	expectLifetime(t, c, checkpoint, 0)
	expectLifetime(t, c, definition, 0)
	expectLifetime(t, c, lease, time.Minute)
}
