// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"os"
	"runtime"
	"runtime/metrics"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/bench/internal/proc"
	"margay.dev/cluster/load"
	"margay.dev/cluster/local"
	"margay.dev/wire/wait"
)

// system is a server with its client library.
type system interface {
	// create creates the logs.
	create(ctx context.Context) error
	// feed stores input records, and waits for their acknowledgements.
	feed(ctx context.Context, records iter.Seq2[string, []byte]) error
	// process runs the processor until ctx ends. It calls handling before each event.
	process(ctx context.Context, handling func()) error
	// committed returns the number of output records that are committed. Call it while process runs.
	committed(ctx context.Context) (int64, error)
	// read passes the first n committed output records to each, in the order of each shard.
	read(ctx context.Context, n int, each func(key string, value []byte) error) error
	// finish checks what else the system has stored, and releases it. The processor has stopped.
	finish(ctx context.Context) error
}

// result adds the client's memory to the result of a run.
type result struct {
	load.Result
	// ClientHeap is the largest live heap that a collection has found during the processing of a backlog.
	ClientHeap uint64 `json:"client_heap_bytes,omitempty"`
}

// measurement is one run.
type measurement struct {
	options
	system system
	local  *local.Cluster // nil if another program has started the cluster
	totals ledger         // sums of the output that was read
}

// checkEvery is the interval at which a backlog's progress is checked, and so the precision of its time.
const checkEvery = 10 * time.Millisecond

func (m *measurement) run(ctx context.Context) (r *result, err error) {
	if err := m.system.create(ctx); err != nil {
		return nil, fmt.Errorf("create the logs: %w", err)
	}
	m.totals = ledger{}
	if m.rate > 0 {
		r, err = m.latency(ctx)
	} else {
		r, err = m.backlog(ctx)
	}
	if err != nil {
		return nil, err
	}
	return r, errors.Join(m.totals.check(&m.options, "the output"), m.system.finish(ctx))
}

// records yields the input, at its rate if it has one. A late event counts from when it was due.
func (m *measurement) records(ctx context.Context) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		due := time.Now()
		for key, cents := range m.workload() {
			if m.rate > 0 {
				due = due.Add(time.Second / time.Duration(m.rate))
				wait.Sleep(ctx, time.Until(due))
			}
			value, _ := json.Marshal(event{Cents: cents, Sent: due.UnixMicro()}) // two integers
			if ctx.Err() != nil || !yield(key, value) {
				return
			}
		}
	}
}

// whileProcessing runs the processor until work returns. The channel is closed when the first event is handled.
func (m *measurement) whileProcessing(ctx context.Context, work func(context.Context, <-chan struct{}) error) error {
	group, ctx := errgroup.WithContext(ctx)
	processing, stop := context.WithCancel(ctx)
	begun := make(chan struct{})
	var stopped atomic.Bool
	group.Go(func() error {
		err := m.system.process(processing, sync.OnceFunc(func() { close(begun) }))
		if stopped.Load() {
			return nil
		}
		return errors.Join(errors.New("the processor has ended early"), err)
	})
	group.Go(func() error {
		defer stop()
		defer stopped.Store(true)
		return work(ctx, begun)
	})
	return group.Wait()
}

// backlog measures from the first handled event until the last output is committed. So joining a group and taking
// locks do not count.
func (m *measurement) backlog(ctx context.Context) (*result, error) {
	if err := m.system.feed(ctx, m.records(ctx)); err != nil {
		return nil, fmt.Errorf("store the input: %w", err)
	}
	runtime.GC() // the feeder's buffers must not count as the processor's
	r := &result{Messages: int64(m.events)}
	err := m.whileProcessing(ctx, func(ctx context.Context, begun <-chan struct{}) error {
		select {
		case <-begun:
		case <-ctx.Done():
			return fmt.Errorf("wait for the first event: %w", context.Cause(ctx))
		}
		return m.profiled(func() error { return m.awaitBacklog(ctx, r) })
	})
	if err != nil {
		return nil, err
	}
	return r, m.system.read(ctx, m.events, func(key string, value []byte) error {
		_, err := m.totals.add(key, value)
		return err
	})
}

func (m *measurement) awaitBacklog(ctx context.Context, r *result) error {
	start, client, brokers := time.Now(), proc.CPU(0), brokerCPU(m.local)
	for done := int64(0); done < r.Messages; {
		if !wait.Sleep(ctx, checkEvery) {
			return fmt.Errorf("%d of %d events are processed: %w", done, r.Messages, context.Cause(ctx))
		}
		var err error
		if done, err = m.system.committed(ctx); err != nil {
			return err
		}
		r.ClientHeap = max(r.ClientHeap, liveHeap())
	}
	r.Seconds = time.Since(start).Seconds()
	r.Rate = float64(r.Messages) / r.Seconds
	each := func(d time.Duration) float64 { return float64(d.Microseconds()) / float64(r.Messages) }
	client, brokers = proc.CPU(0)-client, brokerCPU(m.local)-brokers
	r.ClientCPU, r.ClientCPUPerMessage = client.Seconds(), each(client)
	if brokers > 0 {
		r.Server = &load.Server{CPU: brokers.Seconds(), CPUPerMessage: each(brokers)}
	}
	runtime.GC()
	r.ClientHeap = max(r.ClientHeap, liveHeap())
	return nil
}

func liveHeap() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// latency measures from when an event is due until a consumer has its committed output.
func (m *measurement) latency(ctx context.Context) (*result, error) {
	latencies := load.NewHistogram()
	var from time.Time // events that were due earlier do not count
	take := func(key string, value []byte) error {
		e, err := m.totals.add(key, value)
		if from.IsZero() {
			from = time.Now().Add(m.warmup)
		}
		if sent := time.UnixMicro(e.Sent); err == nil && sent.After(from) {
			return latencies.RecordValue(int64(time.Since(sent)))
		}
		return err
	}
	err := m.whileProcessing(ctx, func(ctx context.Context, _ <-chan struct{}) error {
		group, ctx := errgroup.WithContext(ctx)
		group.Go(func() error { return m.system.feed(ctx, m.records(ctx)) })
		group.Go(func() error { return m.system.read(ctx, m.events, take) })
		return m.profiled(group.Wait)
	})
	if err != nil {
		return nil, err
	}
	if latencies.TotalCount() == 0 {
		return nil, errors.New("all events were due before the warm-up ended: give more -events")
	}
	r := &result{Messages: latencies.TotalCount(), Seconds: time.Since(from).Seconds(), Rate: float64(m.rate)}
	r.Latency = load.QuantilesOf(latencies, load.DeliveryScheduled)
	return r, nil
}

// profiled carries out -profile.
func (m *measurement) profiled(work func() error) error {
	if m.profile == "" {
		return work()
	}
	file, err := os.Create(m.profile)
	if err != nil {
		return err
	}
	if err = pprof.StartCPUProfile(file); err == nil {
		err = work()
		pprof.StopCPUProfile()
	}
	return errors.Join(err, file.Close())
}
