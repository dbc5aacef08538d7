// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/trio"
	"margay.dev/wire/control"
)

// Attempts are counted across a kill, a stop and a power cut. The third is the last, and the dead
// letter records that.
func TestAttemptsAreNotForgotten(t *testing.T) {
	cfg := client.GroupConfig{MaxAttempts: 3, Backoff: []time.Duration{5 * time.Second}} // it is not claimed when the process ends
	run(t, nil, cfg, func(t *testing.T, w *world) {
		a := w.consume("a")
		w.push("poison")
		for i, end := range []func(){w.kill, w.restart, func() { w.n.PowerCut(nil); w.n.Boot() }} {
			m := a.take(time.Minute)
			if m == nil {
				t.Fatalf("attempt %d was not delivered: %+v", i+1, w.info())
			}
			w.is(m, "poison", i+1)
			w.nack(m, 0)
			end()
		}
		a.nothing(time.Minute)
		dead := w.dead()
		if len(dead) != 1 || dead[0].Attempts != 3 || dead[0].Reason != client.DeadAttempts || string(dead[0].Value) != "poison" {
			t.Fatalf("dead letters %+v", dead)
		}
	})
}

// The delays of pushes and nacks survive a kill. Nothing is early, messages that became due
// meanwhile arrive at once, and the rest on time.
func TestDelaysOverRestarts(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		a := w.consume("a")
		began := time.Now()
		due := map[string]time.Duration{}
		for _, s := range []int{5, 20, 60} {
			body := fmt.Sprint("push ", s)
			w.pushRecord(client.Record{Value: []byte(body)}, client.Delay(time.Duration(s)*time.Second))
			due[body] = time.Duration(s) * time.Second
			w.push(fmt.Sprint("nack ", s))
			w.nack(a.next(), time.Duration(s)*time.Second)
			due[fmt.Sprint("nack ", s)] = time.Duration(s) * time.Second
		}
		time.Sleep(3*time.Second - time.Since(began))
		w.n.Kill()
		time.Sleep(10*time.Second - time.Since(began))
		w.n.Boot()
		for range due {
			m := a.take(2 * time.Minute)
			if m == nil {
				t.Fatalf("a message is lost: %+v", w.info())
			}
			at, body := time.Since(began), string(m.Value)
			latest := max(due[body], 10*time.Second) + 5*time.Second // the client reconnects within this time
			if due[body] > 15*time.Second {
				latest = due[body] + time.Second
			}
			if at < due[body] || at > latest {
				t.Errorf("%s was delivered after %v, want between %v and %v", body, at, due[body], latest)
			}
			w.ack(m)
		}
	})
}

// A message that becomes due wakes a waiting consumer without any other event.
func TestDueMessagesWakeConsumers(t *testing.T) {
	if testing.Short() {
		trio.Skip(t, "many virtual minutes of heartbeats take too long for -short")
	}
	cfg := client.GroupConfig{AckWait: 3 * time.Second, MaxAttempts: client.Unlimited, Backoff: []time.Duration{time.Millisecond}}
	run(t, nil, cfg, func(t *testing.T, w *world) {
		a := w.consume("a", client.MaxInFlight(1))
		on := func(what string) *client.Message {
			t.Helper()
			began := time.Now()
			m := a.take(30 * time.Second)
			if m == nil {
				t.Fatalf("%s: no message within 30s", what)
			}
			if took := time.Since(began); took < 2900*time.Millisecond-slack(time.Second) || took > 4*time.Second {
				t.Fatalf("%s: delivered after %v, want 3s", what, took)
			}
			return m
		}
		for range 50 {
			w.pushRecord(client.Record{Value: []byte("m")}, client.Delay(3*time.Second))
			m := on("a delay")
			w.nack(m, 3*time.Second)
			on("a nack")
			w.ack(on("an expired claim"))
		}
	})
}

// Invalid delays are refused with their limit, and valid ones are honored. None causes an immediate
// delivery or closes the connection.
func TestInvalidDelays(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		a := w.consume("a")
		for _, d := range []time.Duration{
			-1, 24*time.Hour + time.Millisecond, 1 << 31 * time.Millisecond, 1 << 32 * time.Millisecond, 1 << 53 * time.Microsecond, math.MaxInt64,
		} {
			_, err := w.q.Push(t.Context(), client.Record{Value: []byte("later")}, client.Delay(d))
			if d < 0 && err == nil {
				t.Errorf("negative delay %v was accepted", d)
			}
			if e := client.AsError(err); err != nil && (e == nil || !strings.Contains(e.Error(), "delay")) {
				t.Errorf("push with delay %v = %v, want an error that mentions the delay", d, err)
			}
			a.nothing(time.Second)
		}
		if _, err := w.q.Push(t.Context(), client.Record{Value: []byte("x")}, client.Delay(time.Second), client.TTL(time.Second)); err == nil {
			t.Error("a message that expires before it is due was accepted")
		}
		for _, d := range []time.Duration{0, time.Millisecond} {
			w.pushRecord(client.Record{Value: []byte("now")}, client.Delay(d))
			w.ack(a.next())
		}
	})
}

// If retention overtakes a group, the group continues with the remaining messages and counts the
// loss. Claimed messages can still be settled.
func TestTrimUnderAGroup(t *testing.T) {
	run(t, &control.QueueSpec{Keep: new(control.KeepAll)}, client.GroupConfig{AckWait: time.Hour}, func(t *testing.T, w *world) {
		a := w.consume("a", client.MaxInFlight(5))
		w.pushN(105)
		out := a.nextN(5)
		if _, err := w.c.Trim(t.Context(), "q", client.TrimBeforeOffset(0, 80)); err != nil {
			t.Fatal(err)
		}
		for _, m := range out {
			w.lost("an ack of a trimmed message", m.Ack(t.Context()))
		}
		w.are(a.rest(5*time.Second), numbers(81, 105)...)
		w.restart()
		a.nothing(10 * time.Second)
		if i := w.info(); i.Totals.Lost != 80 || i.Totals.Acked != 25 || i.Ready+i.InFlight+i.Delayed != 0 {
			t.Errorf("%+v", i)
		}
	})
}

// Messages acked in any order are not redelivered after a kill, and the unacked one is. The group's
// state stays bounded.
func TestAcksOutliveAKill(t *testing.T) {
	run(t, nil, client.GroupConfig{AckWait: time.Hour}, func(t *testing.T, w *world) {
		const n = 1000
		a := w.consume("a", client.MaxInFlight(n))
		w.pushN(n)
		all := a.nextN(n)
		slices.SortStableFunc(all, func(x, y *client.Message) int { return int(y.Offset%2) - int(x.Offset%2) }) // odd ones first
		var acks []*client.Settlement
		for _, m := range all {
			if string(m.Value) != "1" {
				acks = append(acks, m.AckAsync())
			}
		}
		for _, s := range acks {
			if err := s.Wait(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		w.kill()
		w.are(a.rest(time.Minute), "1")
		if i := w.info(); i.Totals.Acked != n {
			t.Errorf("%+v", i.Totals)
		}
	})
}

// With key ordering, a message is not delivered until the previous one of its key is settled,
// despite nacks, joins and leaves.
func TestKeyOrderOverRedelivery(t *testing.T) {
	cfg := client.GroupConfig{AckWait: time.Hour, OrderByKey: true, Backoff: []time.Duration{2 * time.Second}}
	run(t, nil, cfg, func(t *testing.T, w *world) {
		a := w.consume("a")
		for i := range 10 {
			w.pushRecord(client.Record{Key: []byte("k"), Value: fmt.Append(nil, i+1)})
		}
		w.ack(a.next())
		w.ack(a.next())
		m := a.next()
		w.is(m, "3", 1)
		w.nack(m, 0)
		b := w.consume("b")
		a.Close()
		b.nothing(time.Second)
		for i := 3; i <= 10; i++ {
			m := b.take(5 * time.Second)
			if m == nil || string(m.Value) != fmt.Sprint(i) {
				t.Fatalf("got %v, want %d", m, i)
			}
			b.nothing(100 * time.Millisecond)
			w.ack(m)
		}
	})
}

// A message that is nacked repeatedly is redelivered at the backoff's pace, and later messages keep
// flowing.
func TestNackLoop(t *testing.T) {
	cfg := client.GroupConfig{MaxAttempts: client.Unlimited, Backoff: []time.Duration{100 * time.Millisecond, time.Second}}
	run(t, nil, cfg, func(t *testing.T, w *world) {
		a := w.consume("a")
		w.push("poison")
		w.pushN(1000)
		tries, healthy := 0, 0
		for began := time.Now(); time.Since(began) < time.Minute; {
			m := a.take(time.Second)
			switch {
			case m == nil:
			case string(m.Value) == "poison":
				tries++
				m.NackAsync(0, "no")
			default:
				healthy++
				m.AckAsync()
			}
		}
		if healthy != 1000 || tries < 50 || tries > 65 {
			t.Errorf("got %d of 1000 healthy messages and %d attempts of the failing one, want all and 50 to 65", healthy, tries)
		}
	})
}

// A message of the maximum size becomes a dead letter with its bytes intact and its reason
// truncated. It can be redriven.
func TestLargestDeadLetter(t *testing.T) {
	run(t, nil, client.GroupConfig{MaxAttempts: 1}, func(t *testing.T, w *world) {
		a := w.consume("a")
		value := bytes.Repeat([]byte("x"), 1<<20-2048)
		w.pushRecord(client.Record{Key: bytes.Repeat([]byte("k"), 512), Value: value, Headers: []client.Header{{Key: "h", Value: make([]byte, 512)}}})
		m := a.take(time.Minute)
		if err := m.NackAsync(0, strings.Repeat("why ", 1024)).Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
		dead := w.dead()
		if len(dead) != 1 || !bytes.Equal(dead[0].Value, value) || len(dead[0].Error) > 256 || !strings.HasPrefix(dead[0].Error, "why why") {
			t.Fatalf("%d dead letters", len(dead))
		}
		if n, err := w.g.Redrive(t.Context(), client.RedriveOptions{All: true}); err != nil || n != 1 {
			t.Fatal(n, err)
		}
		m = a.take(time.Minute)
		if m == nil || m.Attempt != 1 || !bytes.Equal(m.Value, value) {
			t.Fatal("want the redriven message with its original value at attempt 1")
		}
		w.ack(m)
	})
}

// After any settlements and restarts, the outstanding and the finished messages add up to those
// pushed.
func TestNumbersAddUp(t *testing.T) {
	if testing.Short() {
		trio.Skip(t, "many virtual minutes of heartbeats take too long for -short")
	}
	cfg := client.GroupConfig{AckWait: time.Minute, MaxAttempts: 2, Backoff: []time.Duration{10 * time.Minute}}
	run(t, nil, cfg, func(t *testing.T, w *world) {
		a := w.consume("a", client.MaxInFlight(8))
		pushed := uint64(0)
		check := func(when string, want client.GroupInfo) {
			t.Helper()
			i := w.info()
			s := i.Totals
			sum := i.Ready + i.Delayed + i.InFlight + i.Dead + s.Acked + s.Expired + s.Cancelled + s.Lost + s.Discarded
			if sum != pushed || !i.Exact {
				t.Errorf("%s: %d of %d messages are accounted for: %+v", when, sum, pushed, i)
			}
			if i.Ready != want.Ready || i.Delayed != want.Delayed || i.InFlight != want.InFlight || i.Dead != want.Dead {
				t.Errorf("%s: %d ready, %d delayed, %d in flight, %d dead, want %d, %d, %d, %d", when, i.Ready, i.Delayed, i.InFlight,
					i.Dead, want.Ready, want.Delayed, want.InFlight, want.Dead)
			}
		}
		w.pushN(10)
		later := w.pushRecord(client.Record{Value: []byte("later")}, client.Delay(time.Hour))
		w.pushRecord(client.Record{Value: []byte("short")}, client.Delay(30*time.Minute), client.TTL(31*time.Minute))
		pushed = 12
		out := a.nextN(8)
		check("delivered", client.GroupInfo{Ready: 2, Delayed: 2, InFlight: 8})
		w.ack(out[0], out[1])
		w.nack(out[2], 0)
		if err := out[3].Reject(t.Context(), "no"); err != nil {
			t.Fatal(err)
		}
		w.ack(a.nextN(2)...)
		check("settled", client.GroupInfo{Delayed: 3, InFlight: 4, Dead: 1})
		a.Close()
		check("left", client.GroupInfo{Ready: 4, Delayed: 3, Dead: 1})
		w.kill()
		check("killed", client.GroupInfo{Ready: 4, Delayed: 3, Dead: 1})
		if n, err := w.q.Cancel(t.Context(), later); n != 1 || err != nil {
			t.Fatal(n, err)
		}
		if n, err := w.g.Redrive(t.Context(), client.RedriveOptions{All: true}); n != 1 || err != nil {
			t.Fatal(n, err)
		}
		check("redriven", client.GroupInfo{Ready: 5, Delayed: 2})
		time.Sleep(40 * time.Minute)
		check("expired", client.GroupInfo{Ready: 6})
		b := w.consume("b")
		if got := b.rest(time.Minute); len(got) != 6 {
			t.Errorf("got %d messages, want 6: %q", len(got), got)
		}
		w.restart()
		check("at the end", client.GroupInfo{})
	})
}
