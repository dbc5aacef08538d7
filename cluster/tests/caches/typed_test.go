// SPDX-License-Identifier: Apache-2.0

package caches_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/control"
)

type account struct{ Cents int }

func (a account) Validate() error {
	if a.Cents < 0 {
		return errors.New("overdrawn")
	}
	return nil
}

func deposit(a *account, _ bool) error {
	a.Cents++
	return nil
}

// bank is a node with the cache c, in virtual time.
type bank struct {
	t        *testing.T
	n        *margaytest.Node
	c        *client.Client
	raw      *client.Cache
	accounts *client.CacheOf[account]
}

func runBank(t *testing.T, spec control.CacheSpec, test func(t *testing.T, b *bank)) {
	synctest.Test(t, func(t *testing.T) {
		n := margaytest.Start(t)
		spec.Name = "c"
		create(t, n, spec)
		c := n.Connect()
		test(t, &bank{t, n, c, c.Cache("c"), c.CacheOf[account]("c")})
	})
}

func (b *bank) must(_ any, err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *bank) wantCents(key string, want int) {
	b.t.Helper()
	if got, err := b.accounts.Get(b.t.Context(), key); err != nil || got.Cents != want {
		b.t.Errorf("%s = %+v, %v; want %d", key, got, err, want)
	}
}

func TestConcurrentUpdatesAllApply(t *testing.T) {
	runBank(t, control.CacheSpec{}, func(t *testing.T, b *bank) {
		const writers = 24
		sums := make([]int, writers)
		var all errgroup.Group
		for i := range writers {
			all.Go(func() error {
				stored, err := b.accounts.Update(t.Context(), "ada", func(a *account, found bool) error {
					if found != (a.Cents > 0) {
						return fmt.Errorf("found is %v for %+v", found, a)
					}
					time.Sleep(time.Millisecond) // all writers read before one writes
					return deposit(a, found)
				})
				sums[i] = stored.Cents
				return err
			})
		}
		b.must(nil, all.Wait())
		b.wantCents("ada", writers)
		if slices.Sort(sums); len(slices.Compact(sums)) != writers {
			t.Errorf("two updates returned the same value: %v", sums)
		}
	})
}

func TestUpdateReturnsAnUnknownOutcome(t *testing.T) {
	runBank(t, control.CacheSpec{}, func(t *testing.T, b *bank) {
		tap := b.n.Tap()
		trap, accounts := tap.Trap("after put c"), tap.Connect().CacheOf[account]("c")
		var update errgroup.Group
		update.Go(func() error {
			_, err := accounts.Update(t.Context(), "ada", deposit)
			return err
		})
		trap.Unknown()
		if err := update.Wait(); err == nil || client.AsError(err).Class != client.Unknown {
			t.Errorf("got %v, want an unknown outcome", err)
		}
		b.wantCents("ada", 1)
	})
}

func TestUpdateStopsRetryingAtItsDeadline(t *testing.T) {
	runBank(t, control.CacheSpec{}, func(t *testing.T, b *bank) {
		// The pauses are random, so the deadline sometimes falls into a request, whose outcome may then be unknown.
		// Only a deadline in a pause returns the last conflict.
		var err error
		for tries := 0; tries < 10 && !errors.Is(err, client.ErrConflict); tries++ {
			start := time.Now()
			_, err = b.accounts.Update(t.Context(), "ada", func(a *account, _ bool) error {
				a.Cents = 7
				_, err := b.accounts.Put(t.Context(), "ada", account{})
				return err
			})
			took := time.Since(start).Truncate(time.Second) // the function's own put can pass the deadline
			if !errors.Is(err, context.DeadlineExceeded) || took != client.DefaultRequestTimeout {
				t.Fatalf("Update ended after %v with %v, want its default deadline", took, err)
			}
		}
		wantFailure(t, "endless conflicts", err, client.ErrConflict, client.Refused)
		b.wantCents("ada", 0)
	})
}

func TestFailedUpdateWritesNothing(t *testing.T) {
	runBank(t, control.CacheSpec{}, func(t *testing.T, b *bank) {
		errDeclined := errors.New("declined")
		for _, c := range []struct {
			old  string
			fn   func(*account, bool) error
			want error
		}{
			{`null`, deposit, client.ErrBadValue},
			{`{`, deposit, client.ErrBadValue},
			{`{"Cents": -1}`, deposit, client.ErrBadValue},
			{`{}`, func(a *account, _ bool) error { a.Cents--; return nil }, client.ErrBadValue},
			{`{}`, func(a *account, _ bool) error { a.Cents++; return errDeclined }, errDeclined},
			{`{}`, nil, client.ErrBadRequest},
		} {
			version, err := b.raw.Put(t.Context(), "ada", []byte(c.old))
			b.must(nil, err)
			if _, err := b.accounts.Update(t.Context(), "ada", c.fn); !errors.Is(err, c.want) {
				t.Errorf("update of %s = %v, want %v", c.old, err, c.want)
			}
			if e, err := b.raw.Get(t.Context(), "ada"); err != nil || e.Version != version {
				t.Errorf("%s became %s, %v", c.old, e.Value, err)
			}
		}
	})
}

func TestUpdateOfAMissingCacheFails(t *testing.T) {
	runBank(t, control.CacheSpec{}, func(t *testing.T, b *bank) {
		_, err := b.c.CacheOf[account]("typo").Update(t.Context(), "ada", func(*account, bool) error {
			return errors.New("the function was called")
		})
		if !errors.Is(err, client.ErrNoCache) {
			t.Errorf("got %v, want ErrNoCache", err)
		}
	})
}

func TestUpdateDoesNotCrossIntoARecreatedCache(t *testing.T) {
	runBank(t, control.CacheSpec{}, func(t *testing.T, b *bank) {
		b.must(b.accounts.Put(t.Context(), "ada", account{100}))
		recreated := false
		_, err := b.accounts.Update(t.Context(), "ada", func(a *account, found bool) error {
			if !recreated {
				recreated = true
				b.must(nil, b.n.Admin().DeleteCache(t.Context(), "c", 0))
				create(t, b.n, control.CacheSpec{Name: "c"})
				b.must(b.accounts.Put(t.Context(), "ada", account{5})) // with the same version
			}
			return deposit(a, found)
		})
		if err == nil {
			t.Error("the update succeeded")
		}
		b.wantCents("ada", 5)
		b.must(b.accounts.Update(t.Context(), "ada", deposit))
		b.wantCents("ada", 6)
	})
}

func TestUpdateKeepsHeadersAndFollowsTheRulesOfTTLs(t *testing.T) {
	const never = time.Duration(0)
	for name, c := range map[string]struct {
		cacheTTL *control.Duration
		opts     []client.LifeOption
		want     time.Duration
	}{
		"keeps the expiry":       {nil, nil, 4 * time.Second},
		"restarts a default TTL": {new(control.Duration(time.Hour)), nil, time.Hour},
		"takes a given TTL":      {nil, []client.LifeOption{client.TTL(time.Minute)}, time.Minute},
		"removes the expiry":     {nil, []client.LifeOption{client.NoTTL()}, never},
	} {
		t.Run(name, func(t *testing.T) {
			runBank(t, control.CacheSpec{TTL: c.cacheTTL}, func(t *testing.T, b *bank) {
				b.must(b.accounts.Put(t.Context(), "ada", account{}, client.TTL(10*time.Second), client.Headers(client.Header{Key: "h"})))
				time.Sleep(6 * time.Second)
				b.must(b.accounts.Update(t.Context(), "ada", deposit, c.opts...))
				e, err := b.raw.Get(t.Context(), "ada")
				b.must(nil, err)
				left := never
				if !e.Expires.IsZero() {
					left = time.Until(e.Expires).Round(time.Second)
				}
				if left != c.want || len(e.Headers) != 1 {
					t.Errorf("the key has %v left and the headers %v, want %v and one", left, e.Headers, c.want)
				}
			})
		})
	}
}

func describeItem(item client.Item[account]) string {
	return fmt.Sprint(item.Kind, " ", item.Key, " ", item.Value.Cents, " ", errors.Is(item.Err, client.ErrBadValue))
}

func TestTypedReadsReportBadValuesAndContinue(t *testing.T) {
	runBank(t, control.CacheSpec{}, func(t *testing.T, b *bank) {
		ctx := t.Context()
		b.must(b.raw.Put(ctx, "a", []byte("null")))
		b.must(b.accounts.Put(ctx, "b", account{2}))
		_, err := b.accounts.Get(ctx, "a")
		wantFailure(t, "a get of null", err, client.ErrBadValue, client.Fatal)
		_, err = b.accounts.Get(ctx, "missing")
		wantFailure(t, "a get of a missing key", err, client.ErrNotFound, client.Fatal)

		var got []string
		for item, err := range b.accounts.List(ctx) {
			if !errors.Is(err, item.Err) {
				t.Errorf("key %s has the errors %v and %v", item.Key, err, item.Err)
			}
			got = append(got, describeItem(item))
		}
		for item, err := range b.accounts.List(ctx, client.KeysOnly()) {
			b.must(nil, err)
			got = append(got, describeItem(item))
		}
		if want := []string{"put a 0 true", "put b 2 false", "put a 0 false", "put b 0 false"}; !slices.Equal(got, want) {
			t.Errorf("the lists have %q, want %q", got, want)
		}
	})
}

func TestTypedWatchContinuesAfterABadValue(t *testing.T) {
	runBank(t, control.CacheSpec{}, func(t *testing.T, b *bank) {
		ctx := within(t)
		b.must(b.raw.Put(ctx, "a", []byte("{")))
		var got []string
		for item, err := range b.accounts.Watch(ctx, client.WithSnapshot()) {
			b.must(nil, err)
			got = append(got, describeItem(item))
			if item.Kind == client.SnapshotComplete {
				b.must(b.accounts.Delete(ctx, "a"))
				b.must(b.accounts.Put(ctx, "b", account{2}, client.TTL(time.Second)))
			}
			if item.Kind == client.Expired {
				break
			}
		}
		want := []string{"put a 0 true", "snapshot complete  0 false", "deleted a 0 false", "put b 2 false", "expired b 0 false"}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// drain runs a worker on a log until its group is idle, and returns the jobs and the number of dead letters.
func (b *bank) drain[T any](log, group string) (jobs []T, dead uint64) {
	b.t.Helper()
	ctx, stop := context.WithCancel(b.t.Context())
	defer stop()
	var worker errgroup.Group
	worker.Go(func() error {
		return b.c.QueueOf[T](log).Work(ctx, group, func(_ context.Context, _ *client.Message, job T) error {
			jobs = append(jobs, job)
			return nil
		})
	})
	dead = b.n.AwaitIdle(log, group).Dead
	stop()
	b.must(nil, worker.Wait())
	return jobs, dead
}

func TestTypedWorkerRejectsBadJobs(t *testing.T) {
	runBank(t, control.CacheSpec{}, func(t *testing.T, b *bank) {
		createLog(t, b.n, control.PresetStream, control.LogSpec{Name: "q"})
		for _, value := range [][]byte{nil, []byte("null"), []byte("{"), []byte(`{"Cents": -1}`)} {
			b.must(b.c.Queue("q").Push(t.Context(), client.Record{Key: []byte("k"), Value: value}))
		}
		b.must(b.c.QueueOf[account]("q").Push(t.Context(), "", account{1}))
		_, err := b.c.StreamOf[account]("q").Publish(t.Context(), "k", account{-1})
		wantFailure(t, "a publish of an invalid value", err, client.ErrBadValue, client.Fatal)

		if jobs, dead := b.drain[account]("q", "values"); !slices.Equal(jobs, []account{{1}}) || dead != 4 {
			t.Errorf("got %v and %d dead letters, want one job and 4", jobs, dead)
		}
		if jobs, dead := b.drain[*account]("q", "pointers"); len(jobs) != 3 || jobs[0] != nil || jobs[1] != nil || dead != 2 {
			t.Errorf("got %v and %d dead letters, want nil twice, one job and 2", jobs, dead)
		}
	})
}

func TestTypedWorkerOnACacheAcksDeletionsAndExpiries(t *testing.T) {
	runBank(t, control.CacheSpec{}, func(t *testing.T, b *bank) {
		b.must(b.accounts.Delete(t.Context(), "deleted"))
		b.must(b.accounts.Put(t.Context(), "expired", account{1}, client.TTL(time.Second)))
		b.must(b.accounts.Put(t.Context(), "kept", account{2}))
		b.must(b.raw.Put(t.Context(), "bad", []byte("null")))
		time.Sleep(time.Minute)

		if jobs, dead := b.drain[account]("c", "values"); !slices.Equal(jobs, []account{{2}}) || dead != 1 {
			t.Errorf("got %v and %d dead letters, want one job and 1", jobs, dead)
		}
		jobs, dead := b.drain[*account]("c", "pointers")
		if nils := slices.DeleteFunc(jobs, func(a *account) bool { return a != nil }); len(nils) != 3 || dead != 0 {
			t.Errorf("got %d nil jobs and %d dead letters, want 3 and 0", len(nils), dead)
		}
	})
}
