// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// serve handles the calls of group g until the test ends.
func (w *world) serve(handlers int, fn func(m *client.Message) ([]byte, error)) {
	w.t.Helper()
	g, err := w.n.ConnectFrom(newHost(w.b)).Queue("q").Consume(w.t.Context(), "g")
	if err != nil {
		w.t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		_ = g.HandleCalls(w.t.Context(), handlers, func(_ context.Context, m *client.Message) ([]byte, error) { return fn(m) })
	})
	w.t.Cleanup(func() {
		g.Close()
		serving.Wait()
	})
}

func echo(m *client.Message) ([]byte, error) { return m.Value, nil }

func wantCallState(t *testing.T, err error, state client.CallState, reason string) {
	t.Helper()
	if failed, ok := errors.AsType[*client.CallError](err); !ok || failed.State != state || !strings.Contains(failed.Reason, reason) {
		t.Errorf("got %v, want the state %s and the reason %q", err, state, reason)
	}
}

// Q18
func TestCallReturnsItsReplyOrWhyItHasNone(t *testing.T) {
	run(t, &control.QueueSpec{Shards: new(3)}, client.GroupConfig{MaxAttempts: 2}, func(t *testing.T, w *world) {
		call := func(body string, opts ...client.RecordOption) (client.Reply, error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			return w.q.Call(ctx, client.Record{Value: []byte(body)}, opts...)
		}
		began := time.Now()
		_, err := call("unserved", client.TTL(time.Second))
		wantCallState(t, err, client.CallExpired, "")
		w.serve(2, func(m *client.Message) ([]byte, error) {
			switch string(m.Value) {
			case "reject":
				return nil, client.RejectMessage(errors.New("no such user"))
			case "fail":
				return nil, errors.New("database down")
			case "largest":
				return make([]byte, client.MaxReply), nil
			case "too large":
				return make([]byte, client.MaxReply+1), nil
			case "ack":
				m.AckAsync()
			case "ttl":
				return []byte(m.TTL.String()), nil
			}
			return nil, nil
		})
		for body, want := range map[string][]byte{"empty": {}, "ack": nil, "largest": make([]byte, client.MaxReply), "ttl": []byte("1h0m0s")} {
			if r, err := call(body); err != nil || !bytes.Equal(r.Value, want) || (r.Value == nil) != (want == nil) {
				t.Errorf("%s: got %.20q, %v", body, r.Value, err)
			}
		}
		_, err = call("reject")
		wantCallState(t, err, client.CallRejected, "no such user")
		_, err = call("fail")
		wantCallState(t, err, client.CallFailed, "database down")
		_, err = call("too large")
		wantCallState(t, err, client.CallRejected, "exceeds the limit")
		if _, err = call("", client.KeepReply(31*24*time.Hour)); !errors.Is(err, client.ErrBadRequest) {
			t.Errorf("a long KeepReply: %v", err)
		}
		if took := time.Since(began); took > 10*time.Second+slack(time.Minute) {
			t.Errorf("the calls took %v of virtual time", took)
		}
	})
}

// pushCall returns a call's ticket after storing it as JSON.
func (w *world) pushCall(value []byte, keep time.Duration) (ticket client.Ticket) {
	w.t.Helper()
	ack, err := w.q.Push(w.t.Context(), client.Record{Value: value}, client.KeepReply(keep))
	if err != nil {
		w.t.Fatal(err)
	}
	stored, _ := json.Marshal(ack.Ticket())
	if err := json.Unmarshal(stored, &ticket); err != nil {
		w.t.Fatal(err)
	}
	return ticket
}

// Q17
func TestReplyIsKeptThroughACrashForItsTime(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		ticket := w.pushCall([]byte("later"), 10*time.Minute)
		_, err := w.q.PollReply(t.Context(), ticket)
		wantCallState(t, err, client.CallPending, "")
		var waiting sync.WaitGroup
		waiting.Go(func() {
			if r, err := w.q.Reply(t.Context(), ticket); err != nil || string(r.Value) != "later" {
				t.Errorf("a wait across a crash: %q, %v", r.Value, err)
			}
		})
		time.Sleep(time.Minute)
		w.kill()
		w.serve(1, echo)
		waiting.Wait()
		w.kill()
		time.Sleep(8 * time.Minute)
		if r, err := w.n.ConnectFrom(newHost(w.b)).Queue("q").Reply(t.Context(), ticket); err != nil || string(r.Value) != "later" {
			t.Errorf("a new client: %q, %v", r.Value, err)
		}
		time.Sleep(3 * time.Minute)
		if _, err := w.q.Reply(t.Context(), ticket); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("after its time: %v", err)
		}
	})
}

func TestWaitDoesNotContinueInARecreatedQueue(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		ticket := w.pushCall([]byte("old"), time.Hour)
		stale := w.n.ConnectFrom(newHost(w.b)).Queue("q")
		_, err := stale.PollReply(t.Context(), ticket)
		wantCallState(t, err, client.CallPending, "")
		var waiting sync.WaitGroup
		waiting.Go(func() {
			_, err := w.q.Reply(t.Context(), ticket)
			wantCallState(t, err, client.CallLost, "deleted")
		})
		time.Sleep(2 * time.Second)
		api := w.n.API().Logs(control.PresetQueue)
		if err := api.Delete(t.Context(), control.DefaultTenant, control.DefaultNamespace, "q", 0); err != nil {
			t.Fatal(err)
		}
		if _, err := w.n.API().CreateQueue(t.Context(), control.DefaultTenant, control.DefaultNamespace, control.QueueSpec{Name: "q"}); err != nil {
			t.Fatal(err)
		}
		w.serve(1, echo)
		successor := w.pushCall([]byte("new"), time.Hour)
		waiting.Wait()
		if r, err := stale.Reply(t.Context(), successor); err != nil || string(r.Value) != "new" {
			t.Errorf("a client that knew the old queue: %q, %v", r.Value, err)
		}
		for _, other := range []client.Ticket{ticket, {}} {
			if r, err := w.q.Reply(t.Context(), other); !errors.Is(err, client.ErrNotFound) {
				t.Errorf("%s, after %s: %q, %v", other, successor, r.Value, err)
			}
		}
	})
}

func TestRepliesOnAThinLinkRunEachCallOnce(t *testing.T) {
	run(t, nil, client.GroupConfig{AckWait: 2 * time.Second, MaxAttempts: 1}, func(t *testing.T, w *world) {
		var tickets []client.Ticket
		for i := range 4 {
			tickets = append(tickets, w.pushCall([]byte{byte(i)}, time.Hour))
		}
		w.b.Network.LimitRate(bubble.NodeAddress().Addr(), 1_000_000)
		w.serve(4, func(m *client.Message) ([]byte, error) {
			time.Sleep(time.Duration(m.Value[0]) * 3 * time.Second) // so that extensions wait behind replies
			return make([]byte, client.MaxReply), nil
		})
		for _, ticket := range tickets {
			if r, err := w.q.Reply(t.Context(), ticket); err != nil || len(r.Value) != client.MaxReply {
				t.Errorf("got %d bytes, %v", len(r.Value), err)
			}
		}
	})
}

func TestRepeatedCallGetsTheFirstReplyOrSaysThatItIsGone(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		w.serve(1, echo)
		for _, body := range []string{"first", "second"} {
			if r, err := w.q.Call(t.Context(), client.Record{Value: []byte(body), DedupID: "job"}); err != nil || string(r.Value) != "first" {
				t.Errorf("%s: got %q, %v", body, r.Value, err)
			}
		}
		time.Sleep(client.DefaultKeepReply + 5*time.Second)
		_, err := w.q.Call(t.Context(), client.Record{DedupID: "job"})
		if errors.As(err, new(*client.CallError)) || !errors.Is(err, client.ErrNotFound) || !strings.Contains(err.Error(), "dedup id") {
			t.Errorf("got %v", err)
		}
	})
}

// The calls share batches, of which the broker refuses single records.
func TestManyCallsShareTheirLanes(t *testing.T) {
	const calls = 10_000
	run(t, nil, client.GroupConfig{Filter: client.MatchKeys("served")}, func(t *testing.T, w *world) {
		var callers sync.WaitGroup
		for i := range calls {
			callers.Go(func() {
				rec := client.Record{Key: []byte("served"), Value: fmt.Append(nil, i)}
				want, wantErr := string(rec.Value), error(nil)
				if i%2500 == 0 {
					rec.Key, want, wantErr = []byte("other"), "", client.ErrNotFound
				}
				if r, err := w.q.Call(t.Context(), rec); !errors.Is(err, wantErr) || string(r.Value) != want {
					t.Errorf("call %d: got %q, %v", i, r.Value, err)
				}
			})
		}
		time.Sleep(5*time.Second + slack(time.Minute)) // all are in flight, far beyond a connection's lanes
		w.serve(64, echo)
		callers.Wait()
	})
}

func TestCallToAMissingGroupIsRefused(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		if _, err := w.q.Call(t.Context(), client.Record{}, client.ReplyFrom("missing")); !errors.Is(err, code.NotFound) {
			t.Errorf("a call to no group: %v", err)
		}
		w.push("the publisher continues")
	})
}
