// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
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
			if string(m.Value) == "unserved" || m.TTL > deadline || m.TTL < deadline-soon-slack(10*time.Second) {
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

// Q3: the new leader replays only the newest segment, which has neither call.
func TestSeekAfterARestartRunsNoCallPastItsDeadline(t *testing.T) {
	for name, cfg := range map[string]client.GroupConfig{"all keys": {}, "a filter": {Filter: client.MatchKeys("job")}} {
		t.Run(name, func(t *testing.T) {
			run(t, &control.QueueSpec{SegmentBytes: new(int64(64 << 10))}, cfg, func(t *testing.T, w *world) {
				w.must(w.q.Group("audit").Ensure(t.Context(), client.GroupConfig{}))
				push := func(value string, opts ...client.RecordOption) {
					w.pushRecord(client.Record{Key: []byte("job"), Value: []byte(value)}, opts...)
				}
				push("late", client.ReplyFrom("g"), client.ReplyWithin(time.Second))
				push("in time", client.ReplyFrom("g"), client.ReplyWithin(24*time.Hour))
				push("late too", client.ReplyFrom("g"), client.ReplyWithin(time.Second))
				const fillers = 4
				for range fillers {
					filler := make([]byte, 50<<10)
					_, _ = rand.Read(filler) // it must not compress
					push(string(filler))
				}
				w.must(w.g.Seek(t.Context(), client.PlaceLatest())) // this ends the calls
				w.restart()
				time.Sleep(time.Minute)
				w.must(w.g.Seek(t.Context(), client.PlaceEarliest()))
				got := w.consume("again").rest(soon + slack(10*time.Second))
				if len(got) != 1+fillers || got[0] != "in time" {
					t.Errorf("got %.10q, want only the call that is in time, and %d other jobs", got, fillers)
				}
			})
		})
	}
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

// The call is stored after an outage, and the worker starts a second after the deadline.
func TestDeadlineCountsTheTimeInTheClient(t *testing.T) {
	const deadline, outage = 20 * time.Second, 4 * time.Second
	call := client.Record{Value: []byte("call")}
	for name, send := range map[string]func(*world) error{
		"Call": func(w *world) error {
			if err := w.callFor(deadline, "call"); !errors.Is(err, client.ErrTimeout) {
				return fmt.Errorf("want a timeout, got %v", err) //nolint:errorlint // it may be nil
			}
			return nil
		},
		"Push": func(w *world) error {
			_, err := w.q.Push(w.t.Context(), call, client.ReplyWithin(deadline))
			return err
		},
		"PushBatch": func(w *world) error {
			_, err := w.q.PushBatch(w.t.Context(), call.With(client.ReplyWithin(deadline)))
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
				w.n.Stop()
				began := time.Now()
				sent := make(chan error, 1)
				go func() { sent <- send(w) }()
				time.Sleep(outage)
				w.n.Boot()
				w.must(<-sent)
				time.Sleep(time.Until(began.Add(deadline + time.Second)))
				w.consume("late").nothing(soon + slack(10*time.Second))
				if i := w.info(); i.Totals.Expired != 1 {
					t.Errorf("want one expired call: %+v", i.Totals)
				}
			})
		})
	}
}

// Calls that share a batch have waited for different times. A plain TTL counts from the append.
func TestEachDeadlineCountsItsOwnWait(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		w.n.Stop()
		push := func(body string, opts ...client.RecordOption) {
			w.q.PushAsync(t.Context(), client.Record{Value: []byte(body)}, opts...)
		}
		push("past", client.ReplyWithin(time.Second))
		push("past and delayed", client.ReplyWithin(2*time.Second), client.Delay(time.Second))
		ends := map[string]time.Time{}
		for _, body := range []string{"first", "second"} {
			ends[body] = time.Now().Add(time.Minute)
			push(body, client.ReplyWithin(time.Minute))
			time.Sleep(3 * time.Second)
		}
		push("plain", client.TTL(time.Minute))
		w.n.Boot()
		w.must(w.q.Flush(t.Context()))
		time.Sleep(2 * time.Second)

		k := w.consume("worker")
		for _, m := range k.nextN(3) {
			end, isCall := ends[string(m.Value)]
			late := m.AppendTime.Add(m.TTL).Sub(end)
			switch {
			case isCall && (late < 0 || late > soon+slack(time.Second)):
				t.Errorf("%s expires %v after its deadline", m.Value, late)
			case !isCall && (string(m.Value) != "plain" || m.TTL != time.Minute):
				t.Errorf("the worker got %q with a TTL of %v", m.Value, m.TTL)
			}
		}
		k.nothing(soon)
	})
}
