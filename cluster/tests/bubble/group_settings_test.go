// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// attemptsByShard returns the number of attempts of group g in each shard, or 0 if it is paused.
func (x *brokers) attemptsByShard(q *client.Queue) (attempts [3]int) {
	t := x.t
	t.Helper()
	g := must(q.Consume(t.Context(), "g"))(t)
	defer g.Close()
	for i := range 18 {
		must(q.Push(t.Context(), client.Record{Key: []byte{byte(i)}}))(t)
	}
	for m, err := range g.Messages(timeout(t, 10*time.Second)) {
		if err == nil {
			attempts[m.Shard] = max(attempts[m.Shard], m.Attempt)
			must(0, m.Nack(t.Context(), time.Millisecond))(t)
		} else if !errors.Is(err, client.ErrTimeout) {
			t.Errorf("consume: %v", err)
		}
	}
	return attempts
}

func TestConcurrentGroupChangesLeaveShardsAlike(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.createSpread(control.PresetQueue)
		q, other := x.Connect().Queue("s"), x.Connect().Queue("s").Group("g")
		g := q.Group("g")
		must(0, g.Ensure(soon(t), client.GroupConfig{}))(t)
		for _, changes := range [][2]func() error{
			{
				func() error { return g.Update(soon(t), client.GroupConfig{MaxAttempts: 2}) },
				func() error { return other.Update(soon(t), client.GroupConfig{MaxAttempts: 3}) },
			},
			{func() error { return g.Pause(soon(t)) }, func() error { return other.Resume(soon(t)) }},
		} {
			for range 3 {
				b.Network.SetWeather(Weather{Delay: time.Millisecond, Jitter: 50 * time.Millisecond})
				var both sync.WaitGroup
				for _, change := range changes {
					both.Go(func() {
						if err := change(); err != nil {
							t.Error(err)
						}
					})
				}
				both.Wait()
				b.Network.SetWeather(Weather{Delay: time.Millisecond})
				if got := x.attemptsByShard(q); got[0] != got[1] || got[0] != got[2] {
					t.Errorf("the shards allow %v attempts", got)
				}
			}
		}
	})
}

// Each change starts from the same settings, as commands do that run at once.
func TestConcurrentChangesOfDifferentSettingsAreAllKept(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.createSpread(control.PresetQueue)
		q := x.Connect().Queue("s")
		g := q.Group("g")
		must(0, g.Ensure(soon(t), client.GroupConfig{Filter: client.MatchKeys("old"), DeleteAfter: time.Hour}))(t)
		before := must(g.Info(soon(t)))(t).Config
		want := before
		b.Network.SetWeather(Weather{Delay: time.Millisecond, Jitter: 50 * time.Millisecond})
		var all sync.WaitGroup
		for _, change := range []func(*client.GroupConfig){
			func(c *client.GroupConfig) { c.AckWait = time.Minute },
			func(c *client.GroupConfig) { c.MaxAttempts = 2 },
			func(c *client.GroupConfig) { c.Backoff = []time.Duration{time.Second} },
			func(c *client.GroupConfig) { c.OrderByKey = true },
			func(c *client.GroupConfig) { c.FairKeys = true },
			func(c *client.GroupConfig) { c.DeadLetterExpired = true },
			func(c *client.GroupConfig) { c.PriorityAge = time.Hour },
			func(c *client.GroupConfig) { c.MaxDeadLetters = 77 },
			func(c *client.GroupConfig) { c.Filter = &client.KeyFilter{} },
			func(c *client.GroupConfig) { c.DeleteAfter = 2 * time.Hour },
		} {
			after := before
			change(&after)
			change(&want)
			all.Go(func() {
				if err := g.Change(timeout(t, time.Minute), before, after); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		b.Network.SetWeather(Weather{Delay: time.Millisecond})
		want.Filter = nil
		if got := must(g.Info(soon(t)))(t).Config; !reflect.DeepEqual(got, want) {
			t.Errorf("the group has the settings %+v, want %+v", got, want)
		}
		if got := x.attemptsByShard(q); got != [3]int{2, 2, 2} {
			t.Errorf("the shards allow %v attempts, want 2", got)
		}
	})
}

func TestHalfCreatedGroupIsCompletedWithItsSettings(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.createSpread(control.PresetQueue)
		q := x.Connect().Queue("s")
		_, holder := x.loseShard()
		if q.Group("g").Ensure(timeout(t, 5*time.Second), client.GroupConfig{MaxAttempts: 2}) == nil {
			t.Fatal("the group was created in a shard that is down")
		}
		holder.Boot()
		time.Sleep(10 * time.Second)
		if got := x.attemptsByShard(q); got != [3]int{2, 2, 2} {
			t.Errorf("the shards allow %v attempts, want 2", got)
		}
	})
}

// Whether a join overlaps with that of another leader depends on the order, so the test tries
// many groups.
func TestConsumerCompletesAHalfCreatedGroup(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.createSpread(control.PresetQueue)
		q := x.Connect().Queue("s")
		_, holder := x.loseShard()
		const groups = 30
		var creating sync.WaitGroup
		for i := range groups {
			creating.Go(func() { _ = q.Group(fmt.Sprint("g", i)).Ensure(timeout(t, 5*time.Second), client.GroupConfig{}) })
		}
		creating.Wait()
		holder.Boot()
		time.Sleep(10 * time.Second)
		for i := range groups {
			g := must(q.Consume(t.Context(), fmt.Sprint("g", i)))(t)
			if _, err := nextMessage(timeout(t, 100*time.Millisecond), g); !errors.Is(err, client.ErrTimeout) {
				t.Errorf("group %d: %v", i, err)
			}
			g.Close()
		}
	})
}
