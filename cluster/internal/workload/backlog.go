// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/client"
)

const backlogGroup = "workers"

// Backlog is a fixed amount of work in an empty queue with one shard. Its clients have default settings.
type Backlog struct {
	Queue   string
	Jobs    int
	JobSize int // in bytes
	AckWait time.Duration
}

// Prepare creates the group.
func (b Backlog) Prepare(ctx context.Context, c *client.Client) error {
	return c.Queue(b.Queue).Group(backlogGroup).Ensure(ctx, client.GroupConfig{AckWait: b.AckWait})
}

// Push pushes all jobs at once.
func (b Backlog) Push(ctx context.Context, c *client.Client) error {
	var pushes errgroup.Group
	queue := c.Queue(b.Queue)
	for range b.Jobs {
		pushes.Go(func() error {
			value := make([]byte, b.JobSize)
			_, _ = rand.Read(value) // never fails; compression must not shrink the work
			_, err := queue.Push(ctx, client.Record{Value: value})
			return err
		})
	}
	if err := pushes.Wait(); err != nil {
		return fmt.Errorf("push %d jobs: %w", b.Jobs, cmp.Or(context.Cause(ctx), err))
	}
	return nil
}

// Work acks each job as soon as it arrives, and returns when all acks are confirmed. It fails if a job
// runs twice, or must run again because its ack is refused.
func (b Backlog) Work(ctx context.Context, c *client.Client) error {
	consumer, err := c.Queue(b.Queue).Consume(ctx, backlogGroup)
	if err != nil {
		return err
	}
	defer consumer.Close()
	g, ctx := errgroup.WithContext(ctx)
	ran := map[client.MessageID]bool{}
	g.Go(func() error {
		for m, err := range consumer.Messages(ctx) {
			switch {
			case err != nil:
				return cmp.Or(context.Cause(ctx), err)
			case ran[m.ID()]:
				return fmt.Errorf("job %v succeeded at once, and ran again", m.ID())
			}
			ran[m.ID()] = true
			g.Go(func() error { return confirm(ctx, m) })
			if len(ran) == b.Jobs {
				return nil
			}
		}
		return context.Cause(ctx)
	})
	if err := g.Wait(); err != nil {
		return fmt.Errorf("after %d of %d jobs: %w", len(ran), b.Jobs, err)
	}
	return nil
}

func confirm(ctx context.Context, m *client.Message) error {
	switch err := m.Ack(ctx); {
	case errors.Is(err, client.ErrNoLongerOwner):
		return fmt.Errorf("job %v succeeded at once, and must run again: %w", m.ID(), err)
	case err != nil:
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}
