// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// stuckMarks returns the marks of the stuck consumers, by name.
func stuckMarks(t *testing.T, n *Node) map[string]control.Stuck {
	t.Helper()
	marks := map[string]control.Stuck{}
	for _, c := range must(n.API().Consumers(t.Context(), control.UsageQuery{}, ""))(t).Items {
		if c.Stuck != nil {
			marks[c.Name] = *c.Stuck
		}
	}
	return marks
}

func TestStuckGroupsKeepTheirMarksThroughAFailover(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetQueue, control.LogSpec{Replicas: new(3), Shards: new(1)})
		x.OverTLS()
		ctx, stop := context.WithCancel(t.Context())
		var workers sync.WaitGroup
		defer workers.Wait()
		defer stop()
		q := x.Connect().Queue("s")
		hang := func(ctx context.Context, _ *client.Message) error {
			<-ctx.Done()
			return ctx.Err()
		}
		fail := func(context.Context, *client.Message) error { return errors.New("bad deploy") }
		groups := map[string]struct {
			limits  *client.Throttle
			handler func(context.Context, *client.Message) error
			reason  string
		}{
			"abandoned":         {nil, nil, control.StuckNoConsumer},
			"hanging":           {nil, hang, control.StuckHungJob},
			"hanging-throttled": {&client.Throttle{MaxRunning: 2}, hang, control.StuckHungJob},
			"failing":           {nil, fail, control.StuckNoProgress},
			"failing-throttled": {&client.Throttle{MaxRunning: 2, Rate: client.Rate{Count: 6, Per: time.Minute}}, fail, control.StuckNoProgress},
		}
		for name, g := range groups {
			must(0, q.Group(name).Ensure(ctx, client.GroupConfig{MaxAttempts: client.Unlimited, Throttle: g.limits}))(t)
			if g.handler != nil {
				consumer := must(q.Consume(ctx, name))(t)
				workers.Go(func() { _ = consumer.Handle(ctx, 8, g.handler) }) // it ends with ctx
			}
		}
		must(q.PushBatch(ctx, make([]client.Record, 5)...))(t)
		time.Sleep(2 * time.Minute)
		before := stuckMarks(t, x.Node)
		for name, g := range groups {
			if before[name].Reason != g.reason {
				t.Errorf("%s has the mark %+v, want %s", name, before[name], g.reason)
			}
		}

		x.leader().Kill()
		for after := time.Duration(0); after < 150*time.Second; after += 3 * time.Second {
			now := stuckMarks(t, x.Node)
			for name, was := range before {
				if !now[name].Since.Equal(was.Since) {
					t.Errorf("%v after the crash, the mark of %s has changed from %+v to %+v", after, name, was, now[name])
					delete(before, name)
				}
			}
			time.Sleep(3 * time.Second)
		}
	})
}
