// SPDX-License-Identifier: Apache-2.0

package margaytest_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/margaytest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestAwaitIdleWaitsForRetriesAndFollowUps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := margaytest.Start(t)
		_, err := n.Admin().EnsureQueue(t.Context(), admin.QueueSpec{Name: "jobs", Shards: new(4)})
		must(t, err)
		q := n.Connect().Queue("jobs")
		job := func(value string) client.Record { return client.Record{Value: []byte(value)} }
		_, err = q.PushBatch(t.Context(), job("flaky"), job("bad"), job("x"), client.Record{Delay: 24 * time.Hour})
		must(t, err)
		handle := func(ctx context.Context, m *client.Message) error {
			switch value := string(m.Value); {
			case value == "bad":
				return client.RejectMessage(nil)
			case value == "flaky" && m.Attempt == 1:
				time.Sleep(2 * time.Minute)
				return client.RetryAfter(9*time.Second, errors.New("not yet"))
			case value != "flaky" && len(value) < 20: // a chain of jobs across the shards
				_, err := q.Push(ctx, client.Record{Key: m.Value, Value: []byte(value + "x")})
				return err
			}
			return nil
		}
		var worker sync.WaitGroup
		t.Cleanup(worker.Wait)
		worker.Go(func() {
			time.Sleep(time.Second) // the group does not exist yet
			if err := q.Work(t.Context(), "g", handle, client.Concurrency(2)); err != nil {
				t.Error(err)
			}
		})
		if got := n.AwaitIdle("jobs", "g"); got.Totals.Acked != 21 || got.Dead != 1 || got.Delayed != 1 {
			t.Errorf("%d acked, %d dead and %d delayed; want 21, 1 and 1", got.Totals.Acked, got.Dead, got.Delayed)
		}
	})
}

func (f *fatal) Fatalf(format string, args ...any) {
	f.message = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestAwaitIdleFailsWithoutAWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fatal{TB: t}
		n := margaytest.Start(f)
		_, err := n.Admin().EnsureQueue(t.Context(), admin.QueueSpec{Name: "jobs"})
		must(t, err)
		q := n.Connect().Queue("jobs")
		must(t, q.Group("g").Ensure(t.Context(), client.GroupConfig{}))
		_, err = q.Push(t.Context(), client.Record{})
		must(t, err)
		var waiter sync.WaitGroup
		waiter.Go(func() { n.AwaitIdle("jobs", "g") })
		waiter.Wait()
		if !strings.Contains(f.message, "1 messages are ready") || !strings.Contains(f.message, "0 consumers") {
			t.Errorf("got %q, want the waiting message and the number of consumers", f.message)
		}
	})
}
