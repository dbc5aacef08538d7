// SPDX-License-Identifier: Apache-2.0

package demo

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/examples/data"
	"margay.dev/internal/tempnode"
)

const (
	// burst and pause pace the publishing to a few seconds, so that a person can watch and the crash
	// falls in the middle; at full speed all would be over at once.
	burst = 100
	pause = 20 * time.Millisecond
	// volley is the number of records sent just before the kill, so that some are in flight.
	volley = 1000

	numberHeader = "line"
)

func numbered(line int) []client.Header {
	return []client.Header{{Key: numberHeader, Value: strconv.AppendInt(nil, int64(line), 10)}}
}

func lineNumber(headers []client.Header) (int, bool) {
	for _, h := range headers {
		if h.Key == numberHeader {
			n, err := strconv.Atoi(string(h.Value))
			return n, err == nil && n >= 0
		}
	}
	return 0, false
}

// victim is the server that the demo kills.
type victim interface {
	// aim selects the server shortly before the kill.
	aim(context.Context, *crash) error
	// kill ends it and returns its description.
	kill(context.Context) (string, error)
	restart(context.Context, *crash) error
}

// crash records the kill and the recovery.
type crash struct {
	victim victim
	over   chan struct{} // closed when resumed is set

	mu        sync.Mutex
	killed    time.Time
	recovered func(client.Ack) bool // recognizes the end of the outage; nil until that is possible
	resumed   time.Time             // when the first record was acknowledged again
	acked     int                   // when it was killed
	inFlight  int                   // sent but unacknowledged at that time
}

type pending struct {
	line   int
	future client.Future
}

// publishThroughCrash publishes every line once, and relies on the client's retries during the
// crash.
func (d *demo) publishThroughCrash(ctx context.Context, v victim) error {
	began := time.Now()
	c := &crash{victim: v, over: make(chan struct{})}
	p := d.client.Publisher(stream)
	results := make(chan pending, len(d.account.lines))
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		defer close(results)
		return d.send(ctx, g, p, c, results)
	})
	g.Go(func() error {
		for a := range results {
			ack, err := a.future.Wait(ctx)
			if err != nil {
				return fmt.Errorf("publish line %d: %w", a.line, err)
			}
			if err := d.account.promise(a.line, ack); err != nil {
				return err
			}
			c.acknowledged(ack)
		}
		return nil
	})
	if err := g.Wait(); err != nil {
		return err
	}
	acked, recognized := d.account.count()
	d.result.takeCrash(c, acked, recognized)
	d.step("publish  all %d records acknowledged after %v", acked, since(began))
	return nil
}

func (d *demo) send(ctx context.Context, g *errgroup.Group, p *client.Publisher, c *crash, results chan<- pending) error {
	tick := time.NewTicker(pause)
	defer tick.Stop()
	lines := d.account.lines
	middle := len(lines) / 2
	crashed := false
	for sent := 0; sent < len(lines); {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		n := min(burst, len(lines)-sent)
		now := !crashed && sent >= middle
		if now {
			if err := c.victim.aim(ctx, c); err != nil {
				return err
			}
			n = min(volley, len(lines)-sent)
		}
		for i := sent; i < sent+n; i++ {
			results <- pending{i, p.PublishAsync(ctx, client.Record{
				Key: []byte(data.Airport(lines[i])), Value: []byte(lines[i]), Headers: numbered(i),
			})}
		}
		sent += n
		if now {
			crashed = true
			if err := d.crash(ctx, c, sent); err != nil {
				return err
			}
			g.Go(func() error { return c.victim.restart(ctx, c) }) // publishing continues meanwhile
		}
	}
	return nil
}

func (d *demo) crash(ctx context.Context, c *crash, sent int) error {
	killed := time.Now()
	name, err := c.victim.kill(ctx)
	if err != nil {
		return err
	}
	acked, _ := d.account.count()
	c.mu.Lock()
	c.killed, c.acked, c.inFlight = killed, acked, sent-acked
	c.mu.Unlock()
	d.step("crash    kill -9 of %s with %d records acknowledged and %d in flight", name, acked, sent-acked)
	return nil
}

func (*demo) aim(context.Context, *crash) error { return nil }

func (d *demo) kill(context.Context) (string, error) { return "the node", d.node.Kill() }

func (d *demo) restart(ctx context.Context, c *crash) error {
	began := time.Now()
	listen, http := d.context.Addresses[0], hostPort(d.context.HTTP)
	again, err := tempnode.Start(ctx, d.Executable, d.place, "--listen", listen, "--http", http)
	if err != nil {
		return err
	}
	d.node = again
	c.mu.Lock()
	c.recovered = func(client.Ack) bool { return true }
	c.mu.Unlock()
	d.step("node     restarted on the same directory in %v, process %d; the publisher and the tail resume", since(began), again.PID())
	return nil
}

// acknowledged notes the first acknowledgement after the outage.
func (c *crash) acknowledged(ack client.Ack) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.resumed.IsZero() && !c.killed.IsZero() && c.recovered != nil && c.recovered(ack) {
		c.resumed = time.Now()
		close(c.over)
	}
}
