// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/wire/control"
)

var errNoUser = &client.ErrorReply{Type: "not_found", Message: "no user 7"}

func wantErrorReply(t *testing.T, err error, want *client.ErrorReply) {
	t.Helper()
	failed, _ := errors.AsType[*client.CallError](err)
	got, _ := errors.AsType[*client.ErrorReply](err)
	if failed == nil || got == nil || *got != *want || failed.State != client.CallErrored || failed.ErrorType != want.Type || failed.Reason != want.Message {
		t.Errorf("got %.200v, want the error reply %.200v", err, want)
	}
}

// Q17
func TestErrorReplyReachesItsCaller(t *testing.T) {
	run(t, nil, client.GroupConfig{MaxAttempts: 2}, func(t *testing.T, w *world) {
		var ofOtherCall error
		w.serve(1, func(m *client.Message) ([]byte, error) {
			switch string(m.Value) {
			case "long":
				return nil, &client.ErrorReply{Message: "x" + strings.Repeat("é", client.MaxErrorMessage)}
			case "invalid":
				return nil, &client.ErrorReply{Type: "two\nlines"}
			case "nested":
				return nil, ofOtherCall
			}
			return nil, fmt.Errorf("look up: %w", errNoUser)
		})
		w.push("plain")
		time.Sleep(soon + slack(10*time.Second))
		if dead := w.dead(); len(dead) != 1 || dead[0].Error != "not_found: no user 7" {
			t.Errorf("after a plain push, the dead letters are %+v", dead)
		}

		ticket := w.pushCall([]byte("first"), time.Hour)
		_, ofOtherCall = w.q.Reply(t.Context(), ticket)
		wantErrorReply(t, ofOtherCall, errNoUser)
		wantErrorReply(t, w.callFor(time.Minute, "long"),
			&client.ErrorReply{Type: client.DefaultErrorType, Message: "x" + strings.Repeat("é", client.MaxErrorMessage/2-1)})
		if i := w.info(); i.Dead != 1 || i.Totals.Acked != 2 {
			t.Errorf("got %+v", i)
		}
		wantCallState(t, w.callFor(time.Minute, "invalid"), client.CallRejected, "control characters")
		wantCallState(t, w.callFor(time.Minute, "nested"), client.CallFailed, "no user 7")

		w.kill()
		_, err := w.q.Reply(t.Context(), ticket)
		wantErrorReply(t, err, errNoUser)
	})
}

func TestErrorRepliesSurviveAFailover(t *testing.T) {
	bubble.Run(t, 1, func(t *testing.T, b *bubble.Bubble) {
		const failures = 6 // more frames than a consumer's window
		entry, brokers := b.StartBrokers()
		w := &world{t: t, b: b, n: entry}
		time.Sleep(5 * time.Second)
		_, err := entry.API().CreateQueue(t.Context(), control.DefaultTenant, control.DefaultNamespace, control.QueueSpec{Name: "q"})
		w.must(err)
		w.c = entry.Connect()
		w.q = w.c.Queue("q")
		w.g = w.q.Group("g")
		w.must(w.g.Ensure(t.Context(), client.GroupConfig{AckWait: 100 * time.Millisecond, MaxAttempts: 1}))
		var tickets []client.Ticket
		for range failures + 1 {
			tickets = append(tickets, w.pushCall(nil, time.Hour))
		}
		messages := w.consume("worker").nextN(failures + 1)
		var errorReplies []*client.Settlement
		for _, m := range messages[:failures] {
			errorReplies = append(errorReplies, m.ReplyErrorAsync(errNoUser.Type, errNoUser.Message))
			time.Sleep(5 * time.Millisecond)
		}
		w.must(messages[failures].Ack(t.Context()))
		for _, s := range errorReplies {
			w.must(s.Wait(t.Context()))
		}
		for _, broker := range brokers { // one of them is the leader
			broker.Kill()
			_, err := w.q.Reply(t.Context(), tickets[0])
			wantErrorReply(t, err, errNoUser)
			broker.Boot()
			time.Sleep(5 * time.Second)
		}
		if dead := w.dead(); len(dead) > 0 {
			t.Errorf("the dead letters are %+v", dead)
		}
	})
}
