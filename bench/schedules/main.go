// SPDX-License-Identifier: Apache-2.0

// Command schedules starts a node and measures what idle schedules cost it: CPU time, memory, and the time
// to open their shard after a kill. All are in one shard, which is the worst case for its checkpoint.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/bench/internal/life"
	"margay.dev/bench/internal/proc"
	"margay.dev/bench/internal/program"
	"margay.dev/client"
	"margay.dev/cluster/load"
)

const (
	queue = "scheduled"
	// creators is below the number of requests that one connection may have in progress.
	creators = 32
)

func main() { program.Main("schedules", run) }

// options are the flags.
type options struct {
	life.Options
	schedules int
	duration  time.Duration
}

func run(ctx context.Context, args []string, out, errOut io.Writer) error {
	var o options
	fs := program.Flags("schedules", errOut)
	fs.IntVar(&o.schedules, "schedules", 100_000, "schedules in the queue")
	// The runtime collects garbage every two minutes even if idle, and that is most of the cost.
	fs.DurationVar(&o.duration, "duration", 4*time.Minute, "length of each measurement of the idle node")
	if err := o.Parse(fs, args); err != nil {
		return err
	}
	if o.Quick {
		o.schedules, o.duration = min(o.schedules, 1000), min(o.duration, time.Second)
	}
	if o.schedules < 1 || o.duration <= 0 {
		return errors.New("want numbers above 0 (-h lists the flags)")
	}
	return o.WithNode(ctx, func(n *life.Node) error { return o.measure(ctx, n, out) })
}

func (o *options) measure(ctx context.Context, n *life.Node, out io.Writer) error {
	if err := n.Queue(ctx, queue); err != nil {
		return err
	}
	if err := o.idle(ctx, n, out, "without schedules"); err != nil {
		return err
	}
	if err := o.create(ctx, n.Client.Queue(queue)); err != nil {
		return err
	}
	if err := o.idle(ctx, n, out, "with "+load.Thousands(int64(o.schedules))+" schedules"); err != nil {
		return err
	}
	if err := n.Kill(); err != nil {
		return err
	}
	began := time.Now()
	if err := n.Start(ctx); err != nil {
		return err
	}
	if _, err := n.Client.Queue(queue).Schedule("s0").Info(ctx); err != nil {
		return err
	}
	_, err := fmt.Fprintf(out, "serving %.2f s after a kill\n", time.Since(began).Seconds())
	return err
}

// create creates daily schedules whose first tick is at least 11 hours away.
func (o *options) create(ctx context.Context, q *client.Queue) error {
	hour := (time.Now().UTC().Hour() + 12) % 24
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(creators)
	for i := 0; i < o.schedules && ctx.Err() == nil; i++ {
		g.Go(func() error {
			cfg := client.ScheduleConfig{Cron: fmt.Sprintf("%d %d * * *", i%60, hour), Value: make([]byte, 128)}
			_, err := q.Schedule(fmt.Sprint("s", i)).Create(ctx, cfg)
			return err
		})
	}
	return g.Wait()
}

func (o *options) idle(ctx context.Context, n *life.Node, out io.Writer, label string) error {
	before := proc.CPU(n.PID())
	if err := program.Sleep(ctx, o.duration); err != nil {
		return err
	}
	share := float64(proc.CPU(n.PID())-before) / float64(o.duration)
	_, err := fmt.Fprintf(out, "idle %s: %.2f%% of a core, %s resident\n", label, 100*share, load.Bytes(proc.RSS(n.PID())))
	return err
}
