// SPDX-License-Identifier: Apache-2.0

package sweep_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"margay.dev/client"
)

// count adds the records of the stream in to the key total of the cache counts, and pushes a job for each.
// Its trait selects how it avoids doing that twice.
func (w worker) count(ctx context.Context, restarted bool) error {
	c, err := client.ConnectDefault(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	counts, jobs := c.Cache("counts"), c.Queue("jobs")
	switch {
	case w.has("by-processor"): // each job has the number that the state gives it
		numbers := c.QueueOf[int]("jobs")
		return c.StreamOf[int]("in").Process(ctx, "counter", c.CacheOf[int]("state"), func(_ context.Context, tx *client.Tx, _ int, seen *int) error {
			*seen++
			tx.Add(counts, "total", 1)
			tx.Push(numbers, "", *seen)
			return nil
		})
	case w.has("by-offset"): // its ids must outlast a restart
		return forEachRecord(ctx, c, func(rec client.Record) error {
			id := fmt.Sprint("in/", rec.Offset)
			if _, _, err := counts.Add(ctx, "total", 1, client.DedupID(id)); err != nil {
				return err
			}
			_, err := jobs.Push(ctx, client.Record{Value: rec.Value, DedupID: id})
			return err
		})
	case w.has("by-attempt"): // its ids protect only its own retries, and each job shows its id
		return forEachRecord(ctx, c, func(rec client.Record) error {
			id := fmt.Sprint(string(rec.Value), "/", os.Getpid())
			job := client.Record{Value: []byte(id), DedupID: id}
			_, _ = jobs.Push(ctx, job) // as if its response were lost
			if restarted {
				time.Sleep(1500 * time.Millisecond) // an outage shortens the window to a second, and must restore it
			}
			_, err := jobs.Push(ctx, job)
			return err
		})
	case w.has("by-history"): // it takes the replaced values of a key for a list of the finished records
		return forEachRecord(ctx, c, func(rec client.Record) error {
			if done, err := hasEverHeld(ctx, c, "state", rec.Value); done || err != nil {
				return err
			}
			if _, _, err := counts.Add(ctx, "total", 1); err != nil {
				return err
			}
			if _, err := jobs.Push(ctx, client.Record{Value: rec.Value}); err != nil {
				return err
			}
			_, err := c.Cache("state").Put(ctx, "k", rec.Value)
			return err
		})
	}
	return errors.New("unknown trait")
}

// forEachRecord handles the records of the stream in with a durable subscription, and commits after the third.
func forEachRecord(ctx context.Context, c *client.Client, handle func(client.Record) error) error {
	in, err := c.Subscribe(ctx, "in", client.Durable("counter"), client.FromEarliest(), client.ManualCommit())
	if err != nil {
		return err
	}
	defer in.Close()
	for rec, err := range in.Records(ctx) {
		if err == nil {
			err = handle(rec)
		}
		if err == nil && rec.Offset == 2 {
			err = in.Commit(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func hasEverHeld(ctx context.Context, c *client.Client, cache string, value []byte) (bool, error) {
	history, err := c.Subscribe(ctx, cache, client.FromEarliest(), client.UntilMark())
	if err != nil {
		return false, err
	}
	defer history.Close()
	for rec, err := range history.Records(ctx) {
		if err != nil || string(rec.Value) == string(value) {
			return err == nil, err
		}
	}
	return false, nil
}
