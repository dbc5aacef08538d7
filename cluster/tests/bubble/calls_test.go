// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"fmt"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// echoCalls replies to the calls of a group with their values, until the test ends.
func echoCalls(t *testing.T, q *client.Queue, group string) {
	g := must(q.Consume(t.Context(), group))(t)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = g.HandleCalls(t.Context(), 4, func(_ context.Context, m *client.Message) ([]byte, error) { return m.Value, nil })
	}()
	t.Cleanup(func() {
		g.Close()
		<-done
	})
}

func wantEcho(t *testing.T, q *client.Queue, rec client.Record) client.Ticket {
	t.Helper()
	r := must(q.Call(timeout(t, patience), rec, client.KeepReply(time.Hour)))(t)
	if string(r.Value) != string(rec.Value) {
		t.Fatalf("got the reply %.20q, want %.20q", r.Value, rec.Value)
	}
	return r.Ticket
}

func wantKeptReply(t *testing.T, q *client.Queue, ticket client.Ticket, want string) {
	t.Helper()
	if r := must(q.Reply(timeout(t, patience), ticket))(t); string(r.Value) != want {
		t.Errorf("got the reply %.20q, want %q", r.Value, want)
	}
}

// Q17
func TestCallsSurviveCompactionAndAFailover(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetQueue, control.LogSpec{Replicas: new(3), SegmentBytes: new(int64(8 << 10))})
		q := x.Connect().Queue("s")
		echoCalls(t, q, "g")
		answered := wantEcho(t, q, client.Record{Value: []byte("before")})
		first := x.segmentFiles(x.leader())[0]
		for i := range 100 {
			must(q.Push(t.Context(), client.Record{Value: segmentedValue(i)}))(t)
		}
		waitUntil(t, "the first segment is compacted", func() bool { return x.segmentFiles(x.leader())[0] != first })
		pending := must(q.Push(t.Context(), client.Record{Value: []byte("after")}, client.KeepReply(time.Hour), client.Delay(time.Second)))(t)
		x.leader().Kill()
		wantKeptReply(t, q, pending.Ticket(), "after")
		wantKeptReply(t, q, answered, "before")
	})
}

func TestCallsReachAddedShards(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetStream, control.LogSpec{Replicas: new(1)})
		must(0, x.Connect().Queue("s").Group("g").Ensure(soon(t), client.GroupConfig{}))(t)
		must(x.api.Logs(control.PresetStream).Update(t.Context(), "default", "default", "s", 0, control.LogPatch{Shards: new(4), MoveKeys: true}))(t)
		x.awaitOnline()
		q := x.Connect().Queue("s")
		tickets := map[client.Ticket]string{}
		for i := range 10 { // no worker has extended the group yet
			key := fmt.Append(nil, i)
			ack := must(q.Push(t.Context(), client.Record{Key: key, Value: key}, client.KeepReply(time.Hour)))(t)
			tickets[ack.Ticket()] = string(key)
		}
		echoCalls(t, q, "g")
		for ticket, want := range tickets {
			wantKeptReply(t, q, ticket, want)
		}
	})
}

// Q17
func TestReplyIsReadFromTheObjectStore(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startTiered(t, b, nil)
		q := x.client.Queue("s")
		echoCalls(t, q, "g")
		ticket := wantEcho(t, q, client.Record{Value: []byte("cold")})
		for i := range tieredRecords {
			must(q.Push(t.Context(), client.Record{Value: segmentedValue(i)}))(t)
		}
		waitUntil(t, "the files are deleted", func() bool { return len(x.segmentFiles(x.leader())) <= 4 })
		x.leader().Kill()
		wantKeptReply(t, q, ticket, "cold")
	})
}
