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
)

func (w *world) callFor(d time.Duration, body string, opts ...client.RecordOption) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), d)
	defer cancel()
	_, err := w.q.Call(ctx, client.Record{Value: []byte(body)}, opts...)
	return err
}

func TestLaggingGroupSeesCallsAfterTheirDeadlines(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		const deadline = 20 * time.Second
		w.must(w.q.Group("audit").Ensure(t.Context(), client.GroupConfig{}))
		fromG := client.ReplyFrom("g")
		wantCallState(t, w.callFor(deadline, "unserved", fromG), client.CallPending, "")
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
		for state, err := range map[client.CallState]error{
			client.CallExpired: w.callFor(time.Hour, "", client.TTL(5*time.Second)),
			client.CallPending: w.callFor(5*time.Second, ""), // the caller leaves just before its call expires
		} {
			wantCallState(t, err, state, "database down")
			if err == nil || !strings.Contains(err.Error(), "database down") {
				t.Errorf("got %v", err)
			}
		}
	})
}
