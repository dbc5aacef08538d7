// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/load"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

// waitingPublishers is the number of publishers of the mode logs.
const waitingPublishers = 100

// logs measures publishers that wait for each acknowledgement while every flush takes 2 ms longer.
// They are spread over b.n logs.
func (b *bench) logs(ctx context.Context) (any, error) {
	var w waiters
	for i := range b.n {
		w.logs = append(w.logs, fmt.Sprint("log-", i))
		if err := b.createLog(ctx, control.PresetStream, w.logs[i], 1); err != nil {
			return nil, err
		}
	}
	err := b.await(ctx, w.logs, local.Online)
	if err != nil {
		return nil, err
	}
	if w.client, err = b.connect(ctx); err != nil {
		return nil, err
	}
	defer w.client.Close()
	if err := b.SetDisk(local.DiskRemote, b.Brokers()...); err != nil {
		return nil, err
	}
	spec := load.Spec{Workload: load.Pub, Clients: waitingPublishers, InFlight: 1, Size: valueSize, Duration: b.idle, Warmup: time.Second}
	r, err := load.Run(ctx, w, spec, load.Options{})
	if err != nil {
		return nil, err
	}
	r.System = "margay"
	return r, nil
}

// waiters is a [load.System] whose publishers share a client, and use the logs round-robin.
type waiters struct {
	client *client.Client
	logs   []string
}

func (w waiters) Publisher(_ context.Context, i int, done load.Done) (load.Publisher, error) {
	return waiter{w.client.Publisher(w.logs[i%len(w.logs)]), done}, nil
}

func (waiters) Subscribe(context.Context, load.Subscription) (io.Closer, error) {
	return nil, errors.ErrUnsupported
}

func (waiters) Close() error { return nil }

type waiter struct {
	publisher *client.Publisher
	done      load.Done
}

func (w waiter) Publish(ctx context.Context, msg []byte, at int64) error {
	_, err := w.publisher.Publish(ctx, client.Record{Value: msg})
	w.done(at, 1, err)
	return nil
}

func (waiter) Close() error { return nil } // nothing is in flight, and the client closes the publisher
