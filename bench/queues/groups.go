// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/client"
)

// makers is the number of groups that are created concurrently.
const makers = 64

// makeGroups creates idle groups in addition to each queue's first.
func (m *measurer) makeGroups(ctx context.Context) error {
	name := func(i int) string { return fmt.Sprintf("idle-%d", i%m.queues) }
	for i := range m.queues {
		if err := m.make(ctx, name(i)); err != nil {
			return err
		}
		if err := m.push(ctx, name(i), 0, 1, 0); err != nil {
			return err
		}
	}
	grown, err := m.node.Growth(ctx, func() error {
		making, untilFailure := errgroup.WithContext(ctx)
		making.SetLimit(makers)
		for i := range m.groups {
			making.Go(func() error { return m.group(untilFailure, name(i), fmt.Sprintf("group-%d", i)) })
		}
		return making.Wait()
	})
	if err != nil {
		return err
	}
	m.r.Groups, m.r.GroupBytes = m.groups, float64(grown)/float64(m.groups)
	m.r.GroupsCPU, err = m.watch(ctx)
	return err
}

// workOff pushes a backlog, and times its consumption.
func (m *measurer) workOff(ctx context.Context) (float64, error) {
	if err := m.push(ctx, settled, fresh, m.backlog, 0); err != nil {
		return 0, err
	}
	begin := time.Now()
	err := m.consume(ctx, settled, m.backlog, out, func(msg *client.Message) error {
		if n := number(msg); n < fresh {
			return fmt.Errorf("message %d was redelivered", n)
		}
		msg.AckAsync()
		return nil
	})
	return float64(m.backlog) / time.Since(begin).Seconds(), err
}

func (m *measurer) before(ctx context.Context) (err error) {
	m.r.WorkRate, err = m.workOff(ctx)
	return err
}

// holders is the number of consumers that keep the unsettled messages. Their credit equals their
// share, so that they receive nothing else.
const holders = 2

// inAll returns the number of messages needed for the ranges. The first and the last stay
// unsettled.
func (m *measurer) inAll() int { return 2*m.ranges + 1 }

// everySecond acks every second message, and holds the others until the node is killed.
func (m *measurer) everySecond(ctx context.Context) error {
	if err := m.push(ctx, settled, 0, m.inAll(), 0); err != nil {
		return err
	}
	var left atomic.Int64
	left.Store(int64(m.inAll()))
	done, cancel := context.WithCancel(ctx)
	defer cancel()
	errs := make([]error, holders)
	var holding sync.WaitGroup
	for k := range holders {
		// The consumer stays open, so that its messages are not redelivered.
		g, err := m.queue(settled).Consume(ctx, workers, client.MaxInFlight(m.ranges/holders+(k+1)/holders), client.MustExist())
		if err != nil {
			return err
		}
		holding.Go(func() {
			for msg, err := range g.Messages(done) {
				if done.Err() != nil {
					break
				}
				if err != nil {
					errs[k] = err
					cancel()
					break
				}
				if number(msg)%2 == 1 {
					msg.AckAsync()
				}
				if left.Add(-1) == 0 {
					cancel()
				}
			}
			if errs[k] == nil {
				errs[k] = g.Flush(ctx)
			}
		})
	}
	holding.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	info, err := m.queue(settled).Group(workers).Info(ctx)
	if err != nil {
		return err
	}
	if want := uint64(m.ranges); info.InFlight != want+1 || info.Ready != 0 || info.Totals.Acked != want+uint64(m.backlog) {
		return fmt.Errorf("%d are out, %d are ready and %d settled: want %d, none, and %d", info.InFlight, info.Ready, info.Totals.Acked, want+1, want+uint64(m.backlog))
	}
	m.r.Ranges = m.ranges // one range between each two unsettled messages
	return nil
}

func (m *measurer) behind(ctx context.Context) (err error) {
	m.r.RangesRate, err = m.workOff(ctx)
	m.r.RangesRatio = m.r.RangesRate / m.r.WorkRate
	return err
}

// again kills the node, and checks that exactly the unsettled messages are redelivered, each once.
func (m *measurer) again(ctx context.Context) error {
	if err := m.node.Kill(); err != nil {
		return err
	}
	begin := time.Now()
	if err := m.node.Start(ctx); err != nil {
		return err
	}
	seen := make([]bool, m.ranges+1)
	err := m.consume(ctx, settled, len(seen), out, func(msg *client.Message) error {
		n := number(msg)
		if n < 0 || n >= m.inAll() || n%2 == 1 || seen[n/2] {
			return fmt.Errorf("message %d was redelivered", n)
		}
		seen[n/2] = true
		msg.AckAsync()
		return nil
	})
	if err != nil {
		return err
	}
	m.r.RangesOpen = time.Since(begin).Seconds()
	info, err := m.queue(settled).Group(workers).Info(ctx)
	if err == nil && (info.Ready > 0 || info.InFlight > 0) {
		err = fmt.Errorf("%d messages are left, and %d are out", info.Ready, info.InFlight)
	}
	return err
}
