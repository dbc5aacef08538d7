// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

// withPlanners runs f while the rig's coordinator and a second instance plan. In pass, each instance
// receives the heartbeats of the brokers that it hears.
func withPlanners(t *testing.T, hears func(instance int, node string) bool, f func(r *rig, pass func())) {
	t.Helper()
	withRig(t, 3, control.Log{Replicas: 1}, func(r *rig) {
		instances := []*Coordinator{r.Coordinator, New(r.store, slog.New(slog.DiscardHandler), nil)}
		ctx, stop := context.WithCancel(r.ctx)
		var planners sync.WaitGroup
		defer planners.Wait()
		defer stop()
		for _, c := range instances {
			planners.Go(func() { c.RunPlanner(ctx) })
		}
		r.Coordinator = New(r.store, slog.New(slog.DiscardHandler), nil) // collects the heartbeats
		f(r, func() {
			for range 15 {
				r.beat()
				for node, beat := range r.fleet() {
					for i, c := range instances {
						if hears(i, node) {
							c.receive(beat)
						}
					}
				}
				time.Sleep(time.Second)
			}
		})
	})
}

func (r *rig) expectPresence(want string) {
	r.t.Helper()
	var got []string
	for _, e := range r.Events(r.ctx, 0) {
		if e.Kind == control.EventDown || e.Kind == control.EventUp {
			got = append(got, e.Node+" "+e.Kind)
		}
	}
	if strings.Join(got, ", ") != want {
		r.t.Errorf("the events are %q, want %q", got, want)
	}
}

func TestEachDeathAndReturnOfABrokerIsOneEvent(t *testing.T) {
	withPlanners(t, func(int, string) bool { return true }, func(r *rig, pass func()) {
		r.nodes["b2"].mute = true // the other brokers still reach it
		pass()
		r.expectPresence("")
		r.nodes["b2"].mute, r.nodes["b3"].down = false, true
		pass()
		r.expectPresence("b3 down")
		r.must(r.restart("b3"))
		pass()
		r.expectPresence("b3 down, b3 up")

		r.nodes["b3"].down = true
		pass()
		r.must(r.store.Transact(r.ctx, func(tx *store.Tx) error {
			for range 1000 { // these displace all earlier events
				tx.Record(control.Event{Kind: control.EventMove})
			}
			return nil
		}))
		pass()
		r.expectPresence("")
		r.must(r.restart("b3"))
		pass()
		r.expectPresence("b3 up")
	})
}

func TestInstancesThatDisagreeDoNotFloodTheEvents(t *testing.T) {
	var split bool
	hears := func(instance int, node string) bool { return !split || (instance == 0) == (node != "b3") }
	withPlanners(t, hears, func(r *rig, pass func()) {
		pass()
		split = true
		r.nodes["b3"].cutOff = true
		pass()
		pass()
		r.expectPresence("b3 down")
	})
}
