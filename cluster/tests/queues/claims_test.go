// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/trio"
	"margay.dev/wire/session/sessiontest"
)

// A settlement after the deadline affects neither the message's new holder nor any other message.
func TestLateSettlements(t *testing.T) {
	cfg := client.GroupConfig{AckWait: 3 * time.Second, MaxAttempts: client.Unlimited, Backoff: []time.Duration{time.Millisecond}}
	run(t, nil, cfg, func(t *testing.T, w *world) {
		a := w.consume("a", client.MaxInFlight(3))
		w.push("acked", "nacked", "rejected")
		late := a.nextN(3)
		b := w.consume("b")
		if err := w.g.Pause(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(4 * time.Second) // the claims expire, and the messages are not yet redelivered
		w.lost("a late ack", late[0].Ack(t.Context()))
		w.lost("a late extension", late[1].Extend(t.Context(), time.Minute))
		if err := w.g.Resume(t.Context()); err != nil {
			t.Fatal(err)
		}
		now := map[string]*client.Message{}
		for range 20 {
			for _, k := range []*worker{a, b} {
				if m := k.take(20 * time.Millisecond); m != nil {
					now[string(m.Value)] = m
				}
			}
		}
		if len(now) != 3 {
			t.Fatalf("%d of 3 messages were redelivered", len(now))
		}
		w.lost("a late nack", late[1].Nack(t.Context(), 0))
		w.lost("a late reject", late[2].Reject(t.Context(), "late"))
		for _, m := range late {
			again := now[string(m.Value)]
			w.is(again, string(m.Value), 2)
			if again.Fence().Compare(m.Fence()) <= 0 {
				t.Errorf("%s has fence %+v, want it greater than the earlier %+v", m.ID(), again.Fence(), m.Fence())
			}
			w.ack(again)
		}
		a.nothing(5 * time.Second)
		b.nothing(time.Second)
		if i := w.info(); i.Totals.Acked != 3 || i.Dead != 0 {
			t.Errorf("%+v", i)
		}
	})
}

// After a restart of the broker, the holder from the previous generation may ack a message until it
// is redelivered, but not afterwards.
func TestClaimsOverARestart(t *testing.T) {
	run(t, nil, client.GroupConfig{AckWait: time.Hour}, func(t *testing.T, w *world) {
		a := w.consume("a", client.MaxInFlight(2))
		w.push("1", "2")
		before := a.nextN(2)
		w.kill()
		w.eventually("the messages to be redelivered", func() bool { return w.info().InFlight == 2 })
		b := a.nextN(2)
		for i := range b {
			w.is(b[i], string(before[i].Value), 1) // a failover uses no attempt
			w.lost("an ack of a claim from before the crash", before[i].Ack(t.Context()))
		}
		w.ack(b...)

		// The group is paused, so the message is not redelivered. The ack counts, and the work is
		// not repeated.
		w.push("3")
		m := a.next()
		if err := w.g.Pause(t.Context()); err != nil {
			t.Fatal(err)
		}
		w.restart()
		w.ack(m)
		if err := w.g.Resume(t.Context()); err != nil {
			t.Fatal(err)
		}
		a.nothing(time.Minute)
		if i := w.info(); i.Totals.Acked != 3 {
			t.Errorf("%+v", i)
		}
	})
}

// A message that is delivered just as its consumer leaves goes to another at once, without using an
// attempt.
func TestMessageForAConsumerThatLeaves(t *testing.T) {
	if testing.Short() {
		trio.Skip(t, "many virtual minutes of heartbeats take too long for -short")
	}
	run(t, nil, client.GroupConfig{AckWait: time.Hour}, func(t *testing.T, w *world) {
		rng := w.b.Rand("leaving")
		for round := range 100 {
			a := w.consume("a", client.MaxInFlight(1))
			ctx, cancel := context.WithCancel(t.Context())
			polled := make(chan *client.Message, 1)
			go func() {
				for m := range a.Messages(ctx) {
					polled <- m
					return
				}
			}()
			time.Sleep(time.Second)
			pushed := make(chan struct{})
			go func() {
				defer close(pushed)
				w.push("m")
			}()
			time.Sleep(time.Duration(rng.IntN(5000)) * time.Microsecond)
			cancel()
			m := <-polled
			a.Close()
			<-pushed
			b := w.consume("b")
			if got := b.take(soon); got == nil {
				t.Fatalf("round %d: b did not get the message; a got %v", round, m)
			} else if w.ack(got); got.Attempt != 1 {
				t.Fatalf("round %d: attempt %d, want 1", round, got.Attempt)
			}
			b.Close()
		}
	})
}

// Of ten messages, exactly the acked ones are settled. The rest are redelivered once each when the
// consumer leaves.
func TestPartialAcks(t *testing.T) {
	run(t, nil, client.GroupConfig{AckWait: time.Hour}, func(t *testing.T, w *world) {
		a := w.consume("a")
		w.pushN(10)
		all := a.nextN(10)
		w.ack(all[2], all[6])
		w.ack(all[2]) // a repeated ack has the same result
		w.lost("a nack after an ack", all[2].Nack(t.Context(), 0))
		w.nack(all[4], 2*time.Second)
		a.Close()
		b := w.consume("b")
		w.are(b.rest(5*time.Second), "1", "2", "4", "5", "6", "8", "9", "10")
		if i := w.info(); i.Totals.Acked != 10 || i.Totals.FailedAttempts != 1 {
			t.Errorf("%+v", i.Totals)
		}
	})
}

// An ack whose response is lost with the connection is resent, and counts once.
func TestAckWithALostResponse(t *testing.T) {
	run(t, nil, client.GroupConfig{AckWait: time.Hour}, func(t *testing.T, w *world) {
		a := w.consume("a")
		w.pushN(20)
		var acks []*client.Settlement
		for _, m := range a.nextN(20) {
			acks = append(acks, m.AckAsync())
		}
		w.n.Kill()
		w.n.Boot()
		for _, s := range acks {
			if err := s.Wait(t.Context()); err != nil {
				// It arrived after a redelivery, so the new holder settles the message.
				w.lost("an ack that is sent again", err)
			}
		}
		a.rest(5 * time.Second)
		if i := w.info(); i.Totals.Acked != 20 || i.Ready+i.InFlight+i.Delayed+i.Dead != 0 {
			t.Errorf("%+v", i)
		}
	})
}

// A graceful leave releases all messages at once, without using an attempt.
func TestLeavingReleasesAtOnce(t *testing.T) {
	run(t, nil, client.GroupConfig{AckWait: 10 * time.Minute}, func(t *testing.T, w *world) {
		a := w.consume("a")
		w.pushN(5)
		a.nextN(5)
		b := w.consume("b")
		a.Close()
		got := b.nextN(5)
		for _, m := range got {
			if m.Attempt != 1 {
				t.Errorf("%s is at attempt %d, want 1: leaving uses no attempt", m.ID(), m.Attempt)
			}
		}
		w.ack(got...)
		if i := w.info(); len(i.Consumers) != 1 || i.InFlight != 0 {
			t.Errorf("%+v", i)
		}
	})
}

// A disconnected consumer's messages go to others once its connection times out. Only those in
// progress use an attempt.
func TestLostConsumer(t *testing.T) {
	if sessiontest.Transport() == "tls" {
		t.Skip("the simulated network cannot cut a TCP connection")
	}
	run(t, nil, client.GroupConfig{AckWait: 10 * time.Minute}, func(t *testing.T, w *world) {
		a := w.consume("a")
		w.pushN(5)
		a.next() // it processes the first, and has prefetched the others
		b := w.consume("b")
		w.b.Network.CutOff(a.host)
		attempts := map[string]int{}
		for range 5 {
			m := b.take(time.Minute)
			if m == nil {
				t.Fatalf("got only %d of 5 messages within a minute: %+v", len(attempts), w.info())
			}
			attempts[string(m.Value)] = m.Attempt
			w.ack(m)
		}
		if attempts["1"] != 2 || attempts["2"] != 1 || attempts["5"] != 1 {
			t.Errorf("attempts = %v, want 2 for the first message and 1 for the others", attempts)
		}
		w.b.Network.Heal()
	})
}

// A group recovers after all of its consumers let their claims expire, even if most of them then
// die.
func TestAllConsumersTimeOut(t *testing.T) {
	cfg := client.GroupConfig{AckWait: 2 * time.Second, MaxAttempts: client.Unlimited, Backoff: []time.Duration{time.Millisecond}, OrderByKey: true}
	run(t, nil, cfg, func(t *testing.T, w *world) {
		var all []*worker
		for _, name := range []string{"a", "b", "c"} {
			all = append(all, w.consume(name, client.MaxInFlight(1)))
		}
		for _, key := range []string{"x", "y", "z"} {
			for range 3 {
				w.pushRecord(client.Record{Key: []byte(key), Value: []byte(key)})
			}
		}
		for _, k := range all {
			k.next() // and never settles it
		}
		time.Sleep(4 * time.Second)
		w.b.Network.CutOff(all[0].host)
		w.b.Network.CutOff(all[1].host)
		for range 9 {
			m := all[2].take(time.Minute)
			if m == nil {
				t.Fatalf("the remaining consumer got no message: %+v", w.info())
			}
			w.ack(m)
		}
		if i := w.info(); i.Totals.Acked != 9 {
			t.Errorf("%+v", i)
		}
		w.b.Network.Heal()
	})
}

// Q2, S9: a postponement uses no attempt, and its delay outlasts the leader.
func TestPostponementSurvivesACrash(t *testing.T) {
	run(t, nil, client.GroupConfig{MaxAttempts: 1}, func(t *testing.T, w *world) {
		a := w.consume("a")
		id := w.push("waits")[0]
		if err := a.next().Postpone(t.Context(), 5*time.Minute); err != nil {
			t.Fatal(err)
		}
		w.kill()
		a.nothing(4 * time.Minute)
		if m, err := w.g.Message(t.Context(), id); err != nil || m == nil || m.State != client.Delayed || m.Attempts != 0 {
			t.Fatalf("the message is %+v, %v", m, err)
		}
		time.Sleep(time.Minute)
		m := a.next()
		w.is(m, "waits", 1)
		w.ack(m)
		if i := w.info(); i.Totals.FailedAttempts != 0 || i.Totals.Acked != 1 {
			t.Errorf("%+v", i)
		}
	})
}
