// SPDX-License-Identifier: Apache-2.0

package clienttest_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/clienttest"
)

func ExampleHandle() {
	type Email struct{ To string }
	send := func(_ context.Context, _ *client.Message, e Email) error {
		if e.To == "" {
			return client.RejectMessage(errors.New("no address"))
		}
		return nil
	}
	for _, value := range []string{`{"to": "ann"}`, `{}`, `{`} {
		m := clienttest.NewMessage(client.Record{Value: []byte(value)})
		got := clienttest.Handle(context.Background(), client.JSON(send), m)
		fmt.Printf("%s %q\n", got.Action, got.Reason)
	}
	// Output:
	// acked ""
	// rejected "no address"
	// rejected "unexpected end of JSON input"
}

func TestOutcomeFollowsTheHandler(t *testing.T) {
	ctx, busy, next := t.Context(), errors.New("busy"), []client.Record{{Value: []byte("next")}}
	for _, c := range []struct {
		handle func(m *client.Message) error
		want   clienttest.Outcome
	}{
		{func(*client.Message) error { return busy }, clienttest.Outcome{Action: clienttest.Nacked, Reason: "busy"}},
		{
			func(*client.Message) error { return client.RetryAfter(time.Minute, busy) },
			clienttest.Outcome{Action: clienttest.Nacked, Reason: "busy", After: time.Minute},
		},
		{
			func(*client.Message) error { return client.PostponeMessage(time.Hour) },
			clienttest.Outcome{Action: clienttest.Postponed, After: time.Hour},
		},
		{
			func(*client.Message) error { return &client.ErrorReply{Type: "gone", Message: "no user"} },
			clienttest.Outcome{Action: clienttest.RepliedError, Reason: "gone", Reply: []byte("no user")},
		},
		{func(m *client.Message) error { return errors.Join(m.Ack(ctx), busy) }, clienttest.Outcome{Action: clienttest.Acked}},
		{func(m *client.Message) error { return m.Release(ctx) }, clienttest.Outcome{Action: clienttest.Released}},
		{
			func(m *client.Message) error { return m.Reply(ctx, []byte("7")) },
			clienttest.Outcome{Action: clienttest.Replied, Reply: []byte("7")},
		},
		{
			func(m *client.Message) error { _, err := m.AckAndPublish(ctx, next...); return err },
			clienttest.Outcome{Action: clienttest.Acked, Published: next},
		},
	} {
		got := clienttest.Handle(ctx, func(_ context.Context, m *client.Message) error {
			c.want.Err = c.handle(m)
			return c.want.Err
		}, clienttest.NewMessage(client.Record{}))
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("got %+v, want %+v", got, c.want)
		}
	}
}

func TestMessageWorksWithoutABroker(t *testing.T) {
	ctx := t.Context()
	m, other := clienttest.NewMessage(client.Record{Offset: 1}), clienttest.NewMessage(client.Record{Offset: 2})
	if m.DedupID() == other.DedupID() || m.Fence().Compare(client.Fence{}) <= 0 {
		t.Errorf("got the ids %s and %s, and the fence %+v", m.DedupID(), other.DedupID(), m.Fence())
	}
	if m.Attempt != 1 || m.Suspect() || m.Settled() || m.Deadline().IsZero() || !m.Expires().IsZero() {
		t.Errorf("got %+v, want a first delivery", m)
	}
	if err := errors.Join(m.Extend(ctx, time.Minute), m.Ack(ctx), m.Ack(ctx)); err != nil {
		t.Error(err)
	}
	if err := m.Nack(ctx, 0); !errors.Is(err, client.ErrNoLongerOwner) {
		t.Errorf("a nack after an ack: got %v, want ErrNoLongerOwner", err)
	}
}
