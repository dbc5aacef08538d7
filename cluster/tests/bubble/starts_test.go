// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// splitQueue is a queue with one attempt, whose two shards have different leaders. Its consumer has prefetched
// all messages.
type splitQueue struct {
	*brokers
	group    *client.Group
	consumer *client.Consumer
	order    []uint32 // the shard of each message
	// cut loses the packets from the consumer to the leader of a shard.
	cut func(shard uint32)
}

const splitJobs = 20

func newSplitQueue(t *testing.T, b *Bubble) *splitQueue {
	x := &splitQueue{brokers: startBrokers(t, b)}
	x.create(control.PresetQueue, control.LogSpec{Replicas: new(1), Shards: new(2)})
	shards := must(x.api.Shards(t.Context(), "default", "default", "s"))(t)
	if shards[0].Leader == shards[1].Leader {
		t.Fatalf("one broker leads both shards: %+v", shards)
	}
	q, host := x.Connect().Queue("s"), b.Network.NewHost()
	x.group = q.Group("g")
	must(0, x.group.Ensure(soon(t), client.GroupConfig{MaxAttempts: 1}))(t)
	x.consumer = must(x.ConnectFrom(host).Queue("s").Consume(t.Context(), "g"))(t)
	t.Cleanup(x.consumer.Close)
	x.cut = func(shard uint32) { b.Network.Cut(host, x.nodes[shards[shard].Leader].host()) }
	for i := range splitJobs {
		ack := must(q.Push(t.Context(), keyRecord(fmt.Sprint(i), "")))(t)
		x.order = append(x.order, ack.Shard)
		time.Sleep(10 * time.Millisecond) // so that they arrive in this order
	}
	return x
}

func TestSilentBrokerDoesNotHoldUpTheJobsOfOthers(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := newSplitQueue(t, b)
		first := must(nextMessage(soon(t), x.consumer))(t)
		must(0, first.Ack(soon(t)))(t)
		x.cut(first.Shard)
		for range 3 {
			m := must(nextMessage(timeout(t, 600*time.Millisecond), x.consumer))(t)
			if m.Shard == first.Shard {
				t.Fatalf("message %s started without its broker", m.ID())
			}
			m.AckAsync()
		}
	})
}

// Q2: the ack of one job must have reached its broker before another broker's job can crash the worker.
func TestCrashSparesTheFinishedJobOfAnotherBroker(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := newSplitQueue(t, b)
		finished := 0
		for ; x.order[finished] == x.order[finished+1]; finished++ {
			must(nextMessage(soon(t), x.consumer))(t).AckAsync()
		}
		m := must(nextMessage(soon(t), x.consumer))(t)
		x.cut(m.Shard) // the ack is lost once, and then resent
		heal := time.AfterFunc(50*time.Millisecond, b.Network.Heal)
		m.AckAsync()
		must(nextMessage(soon(t), x.consumer))(t)
		heal.Stop()
		x.cut(0)
		x.cut(1)
		time.Sleep(2 * time.Minute)
		if i := must(x.group.Info(soon(t)))(t); i.Dead != 1 || i.Totals.Acked != uint64(finished+1) {
			t.Errorf("want %d jobs acked, and the running one dead: %+v", finished+1, i)
		}
		b.Network.Heal()
	})
}

// Q2
func TestStartThatALateBrokerRecordsIsReleased(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := newSplitQueue(t, b)
		x.cut(x.order[0])
		must(nextMessage(soon(t), x.consumer))(t)
		b.Network.Heal()
		time.Sleep(5 * time.Second)
		x.cut(0)
		x.cut(1)
		time.Sleep(2 * time.Minute)
		if i := must(x.group.Info(soon(t)))(t); i.Dead != 1 {
			t.Errorf("one job has run, and %d are dead letters", i.Dead)
		}
		b.Network.Heal()
	})
}

// The silent broker's messages stay buffered for most of the ack wait, although the application asks for more.
func TestReaderThatWaitsForASilentBrokerStillGetsMessages(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := newSplitQueue(t, b)
		silent := x.order[0]
		x.cut(silent)
		q := x.Connect().Queue("s")
		push := func(toSilent bool) {
			key := slices.IndexFunc(x.order, func(shard uint32) bool { return shard == silent == toSilent })
			must(q.Push(t.Context(), keyRecord(fmt.Sprint(key), "new")))(t)
		}
		var pushing sync.WaitGroup
		defer pushing.Wait()
		defer b.Network.Heal()
		pushing.Go(func() {
			time.Sleep(time.Second)
			push(true)
			time.Sleep(25 * time.Second)
			push(false)
		})
		for m, err := range x.consumer.Messages(timeout(t, 28*time.Second)) {
			must(0, err)(t)
			m.AckAsync()
			if string(m.Value) == "new" {
				return
			}
		}
	})
}
