// SPDX-License-Identifier: Apache-2.0

package caches_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/control"
)

func pair(key, value string, opts ...client.RecordOption) client.Record {
	return client.Record{Key: []byte(key), Value: []byte(value)}.With(opts...)
}

func mustCommit(t *testing.T, k *client.Cache, recs ...client.Record) []uint64 {
	t.Helper()
	versions, err := k.Commit(within(t), recs...)
	if err != nil {
		t.Fatal(err)
	}
	return versions
}

func TestCommitChangesAllKeysOrNone(t *testing.T) { scenario.Run(t, testCommitChangesAllKeysOrNone) }

func testCommitChangesAllKeysOrNone(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.CacheSpec{Name: "c", Shards: new(1), TTL: new(control.Duration(time.Hour))})
	c, ctx := n.Connect(), within(t)
	k := c.Cache("c")
	want := func(contents string) {
		t.Helper()
		got := ""
		for e, err := range k.List(ctx) {
			if err != nil {
				t.Fatal(err)
			}
			got += fmt.Sprintf("%s=%s@%d ", e.Key, e.Value, e.Version)
		}
		if got != contents {
			t.Fatalf("the cache has %q, want %q", got, contents)
		}
	}
	first := mustCommit(t, k, pair("a", "1", client.IfAbsent()), pair("b", "1", client.NoTTL()))
	want(fmt.Sprintf("a=1@%d b=1@%d ", first[0], first[1]))
	expectLifetime(t, c, "a", time.Hour)
	expectLifetime(t, c, "b", 0)

	deleteA := client.Record{Key: []byte("a")}.With(client.IfVersion(first[0]))
	_, err := k.Commit(ctx, deleteA, pair("c", "2"), pair("b", "2", client.IfAbsent()))
	if version, index, ok := client.CurrentVersion(err); !ok || index != 2 || version != first[1] {
		t.Fatalf("got %v, want a conflict of the third record", err)
	}
	want(fmt.Sprintf("a=1@%d b=1@%d ", first[0], first[1]))

	second := mustCommit(t, k, deleteA, pair("c", "2"), pair("b", "2", client.IfVersion(first[1])))
	want(fmt.Sprintf("b=2@%d c=2@%d ", second[2], second[1]))
}

func TestCommitRefusesWhatIsNotOneBatch(t *testing.T) {
	scenario.Run(t, testCommitRefusesWhatIsNotOneBatch)
}

func testCommitRefusesWhatIsNotOneBatch(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.CacheSpec{Name: "one", Shards: new(1)})
	create(t, n, control.CacheSpec{Name: "two", Shards: new(2)})
	createLog(t, n, control.PresetStream, control.LogSpec{Name: "stream", Shards: new(1)})
	c, ctx := n.Connect(), within(t)
	refused := func(log string, recs ...client.Record) {
		t.Helper()
		if _, err := c.Cache(log).Commit(ctx, recs...); !errors.Is(err, client.ErrBadRequest) {
			t.Errorf("%d records for %s: got %v, want a bad request", len(recs), log, err)
		}
		if count, err := c.Cache(log).Count(ctx); count != 0 || err != nil {
			t.Errorf("%s has %d keys, %v", log, count, err)
		}
	}
	refused("one")
	refused("one", pair("a", "1"), pair("", "1"))
	refused("one", pair("a", "1"), pair("a", "2"))
	refused("stream", pair("a", "1"), pair("b", "1"))
	refused("two", pair("a", "1"), pair("b", "1"))
	refused("two", pair("a", "1"), pair("c", "1")) // two of these three keys share a shard
	refused("two", pair("b", "1"), pair("c", "1"))
	mustCommit(t, c.Cache("two"), pair("a", "1"))
}

// Each transfer reads both accounts and commits both, while compaction keeps moving them.
func TestTransfersKeepTheirTotal(t *testing.T) { scenario.Run(t, testTransfersKeepTheirTotal) }

func testTransfersKeepTheirTotal(t *testing.T) {
	const workers, each = 3, 40
	n := margaytest.Start(t)
	create(t, n, small(1))
	k, ctx := n.Connect().Cache("c"), within(t)
	mustCommit(t, k, pair("a", "0"), pair("b", "0"))
	transfer := func() error {
		found, err := k.GetMany(ctx, "a", "b")
		if err != nil {
			return err
		}
		a, b := found["a"], found["b"]
		from, errA := a.Int64()
		to, errB := b.Int64()
		if err := errors.Join(errA, errB); err != nil || from+to != 0 {
			return fmt.Errorf("the accounts have %q and %q", a.Value, b.Value)
		}
		_, err = k.Commit(ctx, pair("a", fmt.Sprint(from-1), client.IfVersion(a.Version)),
			pair("b", fmt.Sprint(to+1), client.IfVersion(b.Version)), pair("filler", string(make([]byte, 500))))
		return err
	}
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for done := 0; done < each; {
				switch err := transfer(); {
				case err == nil:
					done++
				case !errors.Is(err, client.ErrConflict):
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	if e, err := k.Get(ctx, "b"); err != nil || string(e.Value) != fmt.Sprint(workers*each) {
		t.Errorf("b has %q, %v; want %d", e.Value, err, workers*each)
	}
}
