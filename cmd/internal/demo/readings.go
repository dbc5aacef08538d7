// SPDX-License-Identifier: Apache-2.0

package demo

import (
	"context"
	"fmt"
	"maps"

	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/examples/data"
)

// readings reads the log as a cache and as a queue while it is being published.
type readings struct {
	errgroup.Group
	newest map[string]string // the last line of each key
}

func (d *clusterDemo) startReadings(ctx context.Context) error {
	d.readings = &readings{newest: map[string]string{}}
	for _, line := range d.account.lines {
		d.readings.newest[data.Airport(line)] = line
	}
	watch, err := d.client.Cache(stream).Watch(ctx, client.WithSnapshot())
	if err != nil {
		return err
	}
	d.readings.Go(func() error {
		defer watch.Close()
		seen := map[string]string{}
		for change, err := range watch.Changes(ctx) {
			if err != nil {
				return fmt.Errorf("watch: %w", err)
			}
			if change.Kind == client.Put {
				seen[change.Entry.Key] = string(change.Entry.Value)
			}
			if maps.Equal(seen, d.readings.newest) {
				return nil
			}
		}
		return fmt.Errorf("watch: %w", client.ErrClosed)
	})
	const group = "inspectors"
	queue := d.client.Queue(stream)
	if err := queue.Group(group).Ensure(ctx, client.GroupConfig{}); err != nil {
		return err
	}
	consumer, err := queue.Consume(ctx, group, client.MaxInFlight(volley))
	if err != nil {
		return err
	}
	d.readings.Go(func() error { return d.consume(ctx, consumer) })
	d.step("read     the same log is tailed as a stream, watched as a cache and consumed as a queue")
	return nil
}

// consume acknowledges messages until it has processed every line.
func (d *clusterDemo) consume(ctx context.Context, consumer *client.Consumer) error {
	defer consumer.Close()
	r, lines := d.result.Cluster, d.account.lines
	processed := make([]bool, len(lines))
	for m, err := range consumer.Messages(ctx) {
		if err != nil {
			return fmt.Errorf("consume: %w", err)
		}
		switch n, ok := lineNumber(m.Headers); {
		case !ok || n >= len(lines) || string(m.Value) != lines[n]:
			return fmt.Errorf("consume: the message at shard %d offset %d was never published", m.Shard, m.Offset)
		case processed[n]:
			r.Redelivered++
		default:
			processed[n] = true
			r.Consumed++
		}
		if r.Consumed == len(lines) {
			return m.Ack(ctx)
		}
		m.AckAsync() // if the acknowledgement is lost, the message is redelivered
	}
	return nil
}

func (d *clusterDemo) endReadings(ctx context.Context) error {
	if err := d.readings.Wait(); err != nil {
		return err
	}
	r := d.result.Cluster
	for key, line := range d.readings.newest {
		entry, err := d.client.Cache(stream).Get(ctx, key)
		if err != nil {
			return err
		}
		if r.Keys++; string(entry.Value) == line {
			r.KeysCurrent++
		}
	}
	return nil
}
