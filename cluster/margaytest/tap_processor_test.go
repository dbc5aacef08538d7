// SPDX-License-Identifier: Apache-2.0

package margaytest_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/control"
)

// A minute has many renewals of locks and members, reads of their keys, and copies of the position.
func TestTrapsCountOnlyAProcessorsWork(t *testing.T) {
	tapped(t, func(t *testing.T, n *margaytest.Node, tap *margaytest.Tap) {
		_, inErr := n.Admin().EnsureStream(t.Context(), control.StreamSpec{Name: "in"})
		if _, err := n.Admin().EnsureCache(t.Context(), control.CacheSpec{Name: "state"}); inErr != nil || err != nil {
			t.Fatal(inErr, err)
		}
		delivery, commit, effect := tap.Trap("after deliver in #2"), tap.Trap("after put state #2"), tap.Trap("after publish audit #2")
		c := tap.Connect()
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() {
			_ = c.StreamOf[int]("in").Process(ctx, "sum", c.CacheOf[int]("state"), func(_ context.Context, tx *client.Tx, v int, sum *int) error {
				*sum += v
				tx.Publish(c.StreamOf[int]("audit"), "", *sum)
				return nil
			}) // a failure shows in the sums
		})
		direct := n.Connect()
		publish := func(v int) {
			time.Sleep(time.Minute)
			if _, err := direct.StreamOf[int]("in").Publish(ctx, "k", v); err != nil {
				t.Fatal(err)
			}
		}
		wantSum := func(want string) {
			t.Helper()
			if e, err := direct.Cache("state").Get(ctx, "k"); err != nil || string(e.Value) != want {
				t.Errorf("the state is %s, %v; want %s", e.Value, err, want)
			}
		}
		publish(1)
		publish(2)
		delivery.Wait()
		wantSum("1")
		delivery.Continue()
		commit.Wait()
		wantSum("3")
		commit.Continue()
		effect.Unknown()
		publish(4)
		n.AwaitProcessor("state")
		if got := audited(t, n); !slices.Equal(got, []string{"1", "3", "7"}) {
			t.Errorf("got the sums %q, want 1, 3 and 7", got)
		}
	})
}
