// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/client"
)

const (
	oneGroup, perDevice = "one-group", "per-device"
	// filterRounds is the number of times that the two queues are measured in turn.
	filterRounds = 5
)

// delayFiltered delays messages of a filtered group, each followed by one that another group keeps, and then
// times a ready message.
func (m *measurer) delayFiltered(ctx context.Context) error {
	const queue, other = "routed", "other"
	if err := m.node.Queue(ctx, queue); err != nil {
		return err
	}
	for _, name := range []string{workers, other} {
		if err := m.queue(queue).Group(name).Ensure(ctx, client.GroupConfig{Filter: client.MatchKeys(name)}); err != nil {
			return err
		}
	}
	waiting, err := m.queue(queue).Consume(ctx, workers, client.MustExist())
	if err != nil {
		return err
	}
	defer waiting.Close()
	pair := []client.Record{{Key: []byte(workers), Value: m.message(0), Delay: ahead}, {Key: []byte(other)}}
	grown, err := m.node.Growth(ctx, func() error {
		return m.pushEach(ctx, queue, 2*m.messages, func(i int) client.Record { return pair[i%2] })
	})
	if err != nil {
		return err
	}
	m.r.FilteredDelayedBytes = float64(grown) / float64(m.messages)
	begin := time.Now()
	if _, err := m.queue(queue).Push(ctx, client.Record{Key: []byte(workers), Value: m.message(fresh)}); err != nil {
		return err
	}
	for msg, err := range waiting.Messages(ctx) {
		m.r.FilteredReady = time.Since(begin).Seconds()
		if err == nil && number(msg) != fresh {
			err = errors.New("a message of a filtered group was delivered an hour early")
		}
		return err
	}
	return errEnd
}

// makeFiltered creates a queue with one unfiltered group, and one with a group for each device.
func (m *measurer) makeFiltered(ctx context.Context) error {
	if err := m.make(ctx, oneGroup); err != nil {
		return err
	}
	if err := m.node.Queue(ctx, perDevice); err != nil {
		return err
	}
	grown, err := m.node.Growth(ctx, func() error {
		var making errgroup.Group
		making.SetLimit(makers)
		for i := range m.groups {
			making.Go(func() error {
				cfg := client.GroupConfig{Filter: client.MatchKeys(fmt.Sprintf("device/%d/#", i))}
				return m.queue(perDevice).Group(fmt.Sprint("device-", i)).Ensure(ctx, cfg)
			})
		}
		return making.Wait()
	})
	m.r.FilteredBytes = float64(grown) / float64(m.groups)
	return err
}

// pushToDevices compares the two queues, and checks that a device's group has exactly its messages.
func (m *measurer) pushToDevices(ctx context.Context) error {
	keys := make([][]byte, m.groups)
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "device/%d/command", i)
	}
	var ratios []float64
	for range filterRounds {
		var took [2]time.Duration
		for i, queue := range []string{oneGroup, perDevice} {
			begin := time.Now()
			err := m.pushEach(ctx, queue, m.backlog, func(n int) client.Record {
				return client.Record{Key: keys[n%len(keys)], Value: m.message(n)}
			})
			if err != nil {
				return err
			}
			took[i] = time.Since(begin)
		}
		ratios = append(ratios, float64(took[0])/float64(took[1]))
	}
	slices.Sort(ratios)
	m.r.FilteredRatio = ratios[len(ratios)/2]
	info, err := m.queue(perDevice).Group("device-0").Info(ctx, client.Counted())
	if want := uint64(filterRounds * ((m.backlog + m.groups - 1) / m.groups)); err == nil && info.Ready != want {
		err = fmt.Errorf("the first device has %d messages, want %d", info.Ready, want)
	}
	return err
}
