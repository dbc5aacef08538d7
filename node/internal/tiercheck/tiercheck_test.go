// SPDX-License-Identifier: Apache-2.0

package tiercheck

import (
	"bytes"
	"context"
	"crypto/md5"
	"errors"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
)

var own = tier.Owner{Cluster: "own"}

func newChecker(store tier.Store, inUse bool) *Checker {
	return New(Config{
		Store: store, Node: "b1", Owner: func() (tier.Owner, bool) { return own, true }, InUse: func() bool { return inUse },
		Suspect: func() bool { return false },
	})
}

func TestOnlyAClaimChangesAStoreThatIsNotOwned(t *testing.T) {
	claim, force := brokerapi.TierOrder{Claim: true}, brokerapi.TierOrder{Claim: true, Force: true}
	restored := tier.Owner{Cluster: own.Cluster, RestoredVersion: 9}
	for name, c := range map[string]struct {
		owner   tier.Owner // zero for none
		inUse   bool
		order   brokerapi.TierOrder
		problem string
	}{
		"check of an empty store":      {problem: "margay tier claim"},
		"claim of an empty store":      {order: claim},
		"claim of a missing mount":     {order: claim, inUse: true, problem: "not mounted"},
		"forced claim of an empty one": {order: force, inUse: true},
		"claim of another's store":     {owner: tier.Owner{Cluster: "other"}, order: claim, problem: `"other"`},
		"claim across a restore":       {owner: restored, order: claim, problem: "another owner"},
		"forced claim of another's":    {owner: restored, order: force},
		"check of its own":             {owner: own, inUse: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			store, want := tier.NewDir(vfs.OS(), dir), c.owner
			if c.owner != (tier.Owner{}) {
				if err := tier.Claim(t.Context(), store, c.owner); err != nil {
					t.Fatal(err)
				}
			}
			r := newChecker(store, c.inUse).Examine(t.Context(), c.order)
			if r.Owned != (c.problem == "") || r.Owned != (r.Problem == "") || !strings.Contains(r.Problem, c.problem) {
				t.Errorf("got %+v, want the problem %q", r, c.problem)
			}
			if c.problem == "" {
				want = own
			}
			if got, _ := tier.ReadOwner(t.Context(), store); got != want {
				t.Errorf("the owner is %v, want %v", got, want)
			}
			entries, _ := os.ReadDir(dir)
			for _, e := range entries {
				if e.Name() != tier.OwnerName {
					t.Errorf("the store holds %s", e.Name())
				}
			}
		})
	}
}

// faultyStore can ignore checksums, and hang.
type faultyStore struct {
	tier.Store
	trusting bool
	busyPuts int64 // so many fail at first
	expiry   error
	hung     atomic.Bool
	puts     atomic.Int64
}

func (s *faultyStore) Put(ctx context.Context, name string, body io.Reader, size int64, sum tier.MD5) error {
	if s.puts.Add(1) <= s.busyPuts {
		return tier.ErrUnavailable
	}
	data, _ := io.ReadAll(body)
	if s.trusting {
		sum = md5.Sum(data)
	}
	return s.Store.Put(ctx, name, bytes.NewReader(data), size, sum)
}

func (s *faultyStore) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if s.hung.Load() {
		<-ctx.Done()
	}
	return s.Store.Get(ctx, name, offset, length)
}

func (s *faultyStore) Expiry() error { return s.expiry }

func TestOutageDoesNotPassForAChecksumRefusal(t *testing.T) {
	dir := tier.NewDir(vfs.OS(), t.TempDir())
	if err := tier.Claim(t.Context(), dir, own); err != nil {
		t.Fatal(err)
	}
	store := &faultyStore{Store: dir, trusting: true, busyPuts: 1}
	if r := newChecker(store, false).Examine(t.Context(), brokerapi.TierOrder{}); r.Problem == "" {
		t.Error("a store that ignores checksums has passed")
	}
}

func TestRuleThatIsAddedLaterIsReported(t *testing.T) {
	store := &faultyStore{Store: tier.NewDir(vfs.OS(), t.TempDir())}
	c := newChecker(store, false)
	c.Examine(t.Context(), brokerapi.TierOrder{Claim: true})
	store.expiry = tier.ErrExpiring
	if err := c.Problem(); !errors.Is(err, tier.ErrExpiring) {
		t.Errorf("got %v", err)
	}
}

func TestStoreThatIgnoresChecksumsIsRefused(t *testing.T) {
	store := &faultyStore{Store: tier.NewDir(vfs.OS(), t.TempDir()), trusting: true}
	if r := newChecker(store, false).Examine(t.Context(), brokerapi.TierOrder{Claim: true}); !strings.Contains(r.Problem, "Content-MD5") {
		t.Errorf("got %+v", r)
	}
}

func TestRunServesEachOrderOnceAndNoticesAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &faultyStore{Store: tier.NewDir(vfs.OS(), t.TempDir())}
		c := newChecker(store, true)
		go c.Run(t.Context())
		var done atomic.Int64
		for range 3 {
			c.Submit(brokerapi.TierOrder{ID: "1", Claim: true, Force: true}, func() { done.Add(1) })
			synctest.Wait()
		}
		if results := c.Report().Results; done.Load() != 1 || len(results) != 1 || results[0] != (brokerapi.TierResult{ID: "1", Owned: true}) {
			t.Fatalf("done was called %d times, and the results are %+v", done.Load(), results)
		}
		puts := store.puts.Load()
		time.Sleep(time.Hour)
		if store.puts.Load() != puts {
			t.Errorf("a healthy store got %d more puts", store.puts.Load()-puts)
		}
		store.hung.Store(true)
		time.Sleep(healthyInterval + timeout + time.Millisecond)
		if err := c.Problem(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("while the store hangs: %v", err)
		}
		if !c.Report().Failing {
			t.Error("the report omits the failure")
		}
		store.hung.Store(false)
		time.Sleep(timeout + faultyInterval)
		if err := c.Problem(); err != nil {
			t.Errorf("afterwards: %v", err)
		}
		if c.Report().Failing {
			t.Error("the report still has the failure")
		}
	})
}
