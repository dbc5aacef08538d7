// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// The logs that an ordinary client of bench/fleet reads.
const (
	fleetStream = "events"
	fleetBucket = "settings"
	fleetQueue  = "jobs"
	fleetGroup  = "workers"
)

// createRead creates the logs that an ordinary client reads.
func createRead(ctx context.Context, js jetstream.JetStream, copies int) error {
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: fleetStream, Replicas: copies}); err != nil {
		return err
	}
	if _, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: fleetBucket, Replicas: copies}); err != nil {
		return err
	}
	jobs, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: fleetQueue, Replicas: copies, Retention: jetstream.WorkQueuePolicy})
	if err != nil {
		return err
	}
	// By default, only 512 workers may wait.
	_, err = jobs.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: fleetGroup, MaxWaiting: 1 << 16})
	return err
}

// startReading gets a key, and starts an ordered consumer, a watch and a worker. They last as long
// as the connection.
func startReading(ctx context.Context, js jetstream.JetStream, key string) error {
	settings, err := js.KeyValue(ctx, fleetBucket)
	if err != nil {
		return err
	}
	if _, err := settings.Get(ctx, key); err != nil && !errors.Is(err, jetstream.ErrKeyNotFound) {
		return err
	}
	if _, err := settings.WatchAll(context.WithoutCancel(ctx), jetstream.UpdatesOnly()); err != nil {
		return err
	}
	events, err := js.OrderedConsumer(ctx, fleetStream, jetstream.OrderedConsumerConfig{DeliverPolicy: jetstream.DeliverNewPolicy})
	if err != nil {
		return err
	}
	jobs, err := js.Consumer(ctx, fleetQueue, fleetGroup)
	if err != nil {
		return err
	}
	for _, consumer := range []jetstream.Consumer{events, jobs} {
		if _, err := consumer.Consume(func(jetstream.Msg) {}); err != nil {
			return err
		}
	}
	return nil
}

// serveHeld reports the live heap and stacks after a collection, in bytes, over HTTP until the
// process ends. It returns the URL.
func serveHeld() (string, error) {
	l, err := new(net.ListenConfig).Listen(context.Background(), "tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	held := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		runtime.GC()
		runtime.GC() // frees what finalizers and pools released
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		_, _ = fmt.Fprint(w, m.HeapAlloc+m.StackInuse) // the reader reports a broken response
	})
	figures := &http.Server{Handler: held, ReadHeaderTimeout: time.Minute}
	go func() { _ = figures.Serve(l) }() // a failure shows as a refused request
	return "http://" + l.Addr().String(), nil
}
