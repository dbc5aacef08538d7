// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/bench/internal/program"
	"margay.dev/client"
	"margay.dev/client/outbox"
)

const (
	valueBytes = 128
	writers    = 8 // transactions in flight
)

var errAllHandled = errors.New("all jobs are handled")

// delays measures the time from the return of each commit to the start of its job's handler.
func (b *bench) delays(ctx context.Context) error {
	for _, way := range []string{"direct", "outbox"} {
		if err := b.node.Queue(ctx, way); err != nil {
			return err
		}
		d, err := b.delay(ctx, way, way == "outbox")
		if err != nil {
			return err
		}
		slices.Sort(d)
		ms := func(percent int) float64 { return d[(len(d)-1)*percent/100].Seconds() * 1000 }
		b.report("commit to handler, %s: median %.1f ms, p99 %.1f ms, max %.1f ms", way, ms(50), ms(99), ms(100))
	}
	return nil
}

func (b *bench) delay(ctx context.Context, queue string, relayed bool) ([]time.Duration, error) {
	committed, handled := make([]time.Time, b.transactions()), make([]time.Time, b.transactions())
	jobs, err := b.node.Client.Queue(queue).Consume(ctx, "workers")
	if err != nil {
		return nil, err
	}
	running, stop := context.WithCancelCause(ctx)
	var background sync.WaitGroup
	defer background.Wait()
	defer stop(nil)
	left := len(handled)
	background.Go(func() {
		stop(jobs.Handle(running, 1, func(_ context.Context, m *client.Message) error {
			if i := binary.BigEndian.Uint32(m.Value); handled[i].IsZero() {
				handled[i] = time.Now()
				left--
			}
			if left == 0 {
				stop(errAllHandled)
			}
			return nil
		}))
	})
	if relayed {
		background.Go(func() { stop(outbox.Relay(running, b.db, b.node.Client, outbox.Config{})) })
	}
	if err := b.commitAll(ctx, queue, relayed, committed); err != nil {
		return nil, err
	}
	background.Wait()
	if err := context.Cause(running); !errors.Is(err, errAllHandled) {
		return nil, err
	}
	delays := make([]time.Duration, len(handled))
	for i := range delays {
		delays[i] = handled[i].Sub(committed[i])
	}
	return delays, nil
}

// commitAll runs transactions at a steady rate, and notes when each has committed.
func (b *bench) commitAll(ctx context.Context, queue string, relayed bool, committed []time.Time) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(writers)
	began := time.Now()
	for i := range committed {
		if err := program.Sleep(ctx, time.Until(began.Add(time.Duration(i)*time.Second/time.Duration(b.rate)))); err != nil {
			return errors.Join(g.Wait(), err)
		}
		g.Go(func() error {
			value := make([]byte, valueBytes)
			binary.BigEndian.PutUint32(value, uint32(i))
			var job *outbox.Message
			if relayed {
				job = &outbox.Message{Log: queue, Value: value}
			}
			err := b.commit(ctx, i, job)
			committed[i] = time.Now()
			if err == nil && !relayed {
				_, err = b.node.Client.Queue(queue).Push(ctx, client.Record{Value: value})
			}
			return err
		})
	}
	return g.Wait()
}

// commit stores an order, together with its job if that is not nil.
func (b *bench) commit(ctx context.Context, order int, job *outbox.Message) error {
	tx, err := b.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // it fails after the commit
	if _, err := tx.ExecContext(ctx, "INSERT INTO orders VALUES ($1)", order); err != nil {
		return err
	}
	if job != nil {
		query, args := job.Insert()
		if _, err := tx.ExecContext(ctx, query, args...); err != nil {
			return err
		}
	}
	return tx.Commit()
}
