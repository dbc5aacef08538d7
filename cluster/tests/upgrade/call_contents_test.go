// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/node"
	"margay.dev/wire/await"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// This file covers what releases from 0.10.0 store about calls.

const (
	callsQueue = "calls"
	replier    = "repliers" // the group that the calls name
	bystander  = "audit"    // a group that also gets the calls
)

// heldCalls is the state of a queue with calls.
type heldCalls struct {
	Written time.Time  `json:"written"` // just before the first call
	Caller  string     `json:"caller"`  // the API key that made the calls; it may only publish
	Ended   []heldCall `json:"ended"`
	Pending []heldCall `json:"pending"`
}

type heldCall struct {
	Ticket  client.Ticket `json:"ticket"`
	Outcome string        `json:"outcome"` // as from [outcome]; for a pending call, after [echo]
}

// outcome describes the present state of a call.
func outcome(t *testing.T, q *client.Queue, ticket client.Ticket) string {
	t.Helper()
	reply, err := q.PollReply(within(t), ticket)
	if failure, ok := errors.AsType[*client.CallError](err); ok {
		if failure.State == client.CallErrored {
			return fmt.Sprintf("%s %q of type %s", failure.State, failure.Reason, failure.ErrorType)
		}
		return fmt.Sprintf("%s %q", failure.State, failure.Reason)
	}
	if errors.Is(err, client.ErrNotFound) {
		return forgotten
	}
	if must(t, err); reply.Value == nil {
		return "acked"
	}
	return fmt.Sprintf("replied %q", reply.Value)
}

// Results of [outcome].
const (
	forgotten    = "not found"
	stillPending = `pending ""`
)

func echo(t *testing.T, m *client.Message) error {
	t.Helper()
	return m.Reply(within(t), append([]byte("re: "), m.Value...))
}

// createKey creates an API key that never expires, and returns its secret.
func createKey(t *testing.T, s site, name string, action token.Action, resource string, logins control.KeyLogins) string {
	t.Helper()
	key, err := s.control(t).Tenancy().Keys(control.DefaultTenant).Create(within(t), control.APIKeySpec{
		Name: name, ExpiresIn: new(control.Duration(0)), KeyLogins: logins,
		Grants: []token.Grant{{Actions: []token.Action{action}, Resource: resource}},
	})
	must(t, err)
	return key.Secret
}

// as returns the site as the holder of another API key sees it.
func (s site) as(key string) site {
	s.context.APIKey = key
	return s
}

// fillCalls leaves a replied, an acked, a rejected, a failed and a pending call in a checkpoint, and the
// same again in later entries.
func fillCalls(t *testing.T, s site) *heldCalls {
	t.Helper()
	ctx := within(t)
	_, err := s.admin(t).EnsureQueue(ctx, admin.QueueSpec{Name: callsQueue, SegmentBytes: new(int64(len(filler)))})
	must(t, err)
	h := &heldCalls{Written: time.Now().UTC()}
	h.Caller = createKey(t, s, "caller", token.Publish, "default/default/"+callsQueue, control.KeyLogins{})
	q, caller := s.connect(t).Queue(callsQueue), s.as(h.Caller).connect(t).Queue(callsQueue)
	must(t, q.Group(bystander).Ensure(ctx, client.GroupConfig{}))
	must(t, q.Group(replier).Ensure(ctx, client.GroupConfig{}))
	call := func(value string, delay time.Duration) client.Ticket {
		r := client.Record{Value: []byte(value), Delay: delay}
		ack, err := caller.Push(ctx, r, client.ReplyFrom(replier), client.KeepReply(batch.MaxKeepReply))
		must(t, err)
		return ack.Ticket()
	}
	end := func(value, outcome string, settle func(*client.Message) error) {
		h.Ended = append(h.Ended, heldCall{call(value, 0), outcome})
		consumeEach(t, q, replier, 1, settle)
	}
	for _, round := range []string{"first", "second"} {
		end(round, `replied "re: `+round+`"`, func(m *client.Message) error { return echo(t, m) })
		end("ack", "acked", func(m *client.Message) error { return m.Ack(ctx) })
		end("reject", `rejected "poison"`, func(m *client.Message) error { return m.Reject(ctx, "poison") })
		end("error", `error "no such order" of type not_found`, func(m *client.Message) error {
			return m.ReplyError(ctx, "not_found", "no such order")
		})
		// The delay hides this call from the workers of the next round.
		value := round + " pending"
		h.Pending = append(h.Pending, heldCall{call(value, century), `replied "re: ` + value + `"`})
		if round == "first" {
			_, err = q.Push(ctx, client.Record{Value: []byte(filler)})
			must(t, err)
			consumeEach(t, q, replier, 1, func(m *client.Message) error { return m.Ack(ctx) })
		}
	}
	return h
}

// callsHold checks that the caller gets the stored outcomes, and that only the named group's reply ends a
// pending call.
func callsHold(t *testing.T, s site, want *heldCalls) {
	t.Helper()
	if want == nil {
		return
	}
	q, caller := s.connect(t).Queue(callsQueue), s.as(want.Caller).connect(t).Queue(callsQueue)
	// TestReleasedOutcomesAreKeptForTheirTime checks the outcomes of an older fixture.
	if time.Since(want.Written) < batch.MaxKeepReply-time.Hour {
		wantOutcomes(t, caller, want.Ended)
	}
	for _, call := range want.Pending {
		_, err := q.Reschedule(within(t), time.Now(), call.Ticket.ID())
		must(t, err)
	}
	const plain = 1 // the filler
	consumeEach(t, q, bystander, len(want.Ended)+len(want.Pending)+plain, func(m *client.Message) error {
		return m.Reply(within(t), []byte("discarded"))
	})
	for _, call := range want.Pending {
		wantOutcomes(t, caller, []heldCall{{call.Ticket, stillPending}})
	}
	consumeEach(t, q, replier, len(want.Pending), func(m *client.Message) error { return echo(t, m) })
	wantOutcomes(t, caller, want.Pending)
}

func wantOutcomes(t *testing.T, q *client.Queue, calls []heldCall) {
	t.Helper()
	for _, call := range calls {
		if got := outcome(t, q, call.Ticket); got != call.Outcome {
			t.Errorf("call %s is %s, want %s", call.Ticket, got, call.Outcome)
		}
	}
}

// An outcome is kept for at most 30 days. The node's clock is therefore set by the age of the fixture.
func TestReleasedOutcomesAreKeptForTheirTime(t *testing.T) {
	t.Parallel()
	for _, fixture := range fixturesOf(t, "node") {
		want := loadHeld(t, fixture).Calls
		if want == nil {
			continue
		}
		t.Run(fixtureName(fixture), func(t *testing.T) {
			data := filepath.Join(t.TempDir(), "data")
			copyDir(t, data, filepath.Join(fixture, "data"))
			caller, stop := callerAt(t, data, want.Caller, want.Written.Add(batch.MaxKeepReply-time.Hour))
			wantOutcomes(t, caller, want.Ended)
			stop()

			caller, _ = callerAt(t, data, want.Caller, want.Written.Add(batch.MaxKeepReply+time.Hour))
			for _, call := range want.Ended {
				await.True(t, fmt.Sprint("the outcome of ", call.Ticket, " to be forgotten"), func() bool {
					return outcome(t, caller, call.Ticket) == forgotten
				})
			}
		})
	}
}

// callerAt starts a node whose clock begins at a given time, and connects to its queue of calls.
func callerAt(t *testing.T, data, key string, start time.Time) (caller *client.Queue, stop func()) {
	t.Helper()
	offset := time.Until(start)
	now := func() time.Time { return time.Now().Add(offset) }
	n := startOn(t, data, func(c *node.Config) { c.Wall = now })
	cc := n.Context()
	trust := &tls.Config{RootCAs: x509.NewCertPool(), Time: now}
	trust.RootCAs.AppendCertsFromPEM([]byte(cc.CA))
	conn, err := client.Connect(within(t), n.URL(), client.WithAPIKey(n.HTTP(), key), client.WithTLSConfig(trust))
	must(t, err)
	t.Cleanup(conn.Close)
	return conn.Queue(callsQueue), func() { conn.Close(); n.Stop() }
}
