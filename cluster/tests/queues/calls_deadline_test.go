// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/session/sessiontest"
)

func (w *world) callFor(d time.Duration, body string, opts ...client.RecordOption) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), d)
	defer cancel()
	_, err := w.q.Call(ctx, client.Record{Value: []byte(body)}, opts...)
	return err
}

// wantAbandoned checks the error of a call whose caller has left at its deadline, just before the call expires.
func wantAbandoned(t *testing.T, err error, reason string) {
	t.Helper()
	state := client.CallPending
	// A simulated TCP connection has no delay, so both happen at the same instant, in either order.
	if failed, ok := errors.AsType[*client.CallError](err); ok && failed.State == client.CallExpired && sessiontest.Transport() == "tls" {
		state = client.CallExpired
	}
	wantCallState(t, err, state, reason)
}

func TestLaggingGroupSeesCallsAfterTheirDeadlines(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		const deadline = 20 * time.Second
		w.must(w.q.Group("audit").Ensure(t.Context(), client.GroupConfig{}))
		fromG := client.ReplyFrom("g")
		wantAbandoned(t, w.callFor(deadline, "unserved", fromG), "")
		time.Sleep(soon + slack(time.Minute))
		w.serve(1, func(m *client.Message) ([]byte, error) {
			if string(m.Value) == "unserved" || m.TTL != deadline {
				t.Errorf("the worker got %q with a TTL of %v", m.Value, m.TTL)
			}
			return nil, nil
		})
		w.must(w.callFor(deadline, "served", fromG))
		w.must(w.callFor(time.Hour, "with a TTL", fromG, client.TTL(deadline)))
		time.Sleep(3 * time.Minute)
		audit, err := w.q.Consume(t.Context(), "audit")
		w.must(err)
		defer audit.Close()
		seen := (&worker{Consumer: audit, w: w}).rest(soon + slack(10*time.Second))
		if !slices.Equal(seen, []string{"unserved", "served"}) {
			t.Errorf("the other group got %q", seen)
		}
	})
}

// Q18
func TestCallerGetsTheLastErrorOfACallThatKeepsFailing(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		w.serve(1, func(*client.Message) ([]byte, error) { return nil, errors.New("database down") })
		expired := w.callFor(time.Hour, "", client.TTL(5*time.Second))
		wantCallState(t, expired, client.CallExpired, "database down")
		abandoned := w.callFor(5*time.Second, "")
		wantAbandoned(t, abandoned, "database down")
		for _, err := range []error{expired, abandoned} {
			if err == nil || !strings.Contains(err.Error(), "database down") {
				t.Errorf("got %v", err)
			}
		}
	})
}
