// SPDX-License-Identifier: Apache-2.0

//go:build unix

package client_test

import (
	"context"
	"log/slog"
	"runtime"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
)

// BenchmarkWorkAgainstHandle runs empty jobs with each in turn, and reports the median ratio of their CPU times.
// Those include the fake broker's, and joining and leaving the group.
func BenchmarkWorkAgainstHandle(b *testing.B) {
	const concurrency = 8
	work := func(ctx context.Context, q *client.Queue, h client.Handler) error {
		return q.Work(ctx, "workers", h, client.Concurrency(concurrency))
	}
	handle := func(ctx context.Context, q *client.Queue, h client.Handler) error {
		g, err := q.Consume(ctx, "workers", client.Concurrency(concurrency))
		if err != nil {
			return err
		}
		_ = g.Handle(ctx, concurrency, h) // it ends with ctx
		return g.Drain(b.Context())
	}
	var ratios []float64
	for b.Loop() {
		// This order cancels a steady drift.
		first, works, last := cpuOfJobs(b, handle), cpuOfJobs(b, work)+cpuOfJobs(b, work), cpuOfJobs(b, handle)
		ratios = append(ratios, float64(works)/float64(first+last))
	}
	slices.Sort(ratios)
	b.ReportMetric(ratios[len(ratios)/2], "work/handle")
}

// cpuOfJobs returns the process's CPU time while run works through a backlog.
func cpuOfJobs(b *testing.B, run func(context.Context, *client.Queue, client.Handler) error) time.Duration {
	b.Helper()
	const jobs, perBatch = 20_000, 100
	broker := fakebroker.New(b)
	defer broker.Stop()
	l := broker.AddLog(stream, 1)
	for range jobs / perBatch {
		broker.Feed(l, 0, slices.Repeat([]string{"job"}, perBatch)...)
	}
	c := connect(b, broker, client.WithLogger(slog.New(slog.DiscardHandler)))
	defer c.Close()
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	var done atomic.Int64
	runtime.GC()
	before := cpuTime(b)
	err := run(ctx, c.Queue("orders"), func(context.Context, *client.Message) error {
		if done.Add(1) == jobs {
			stop()
		}
		return nil
	})
	if err != nil {
		b.Fatal(err)
	}
	return cpuTime(b) - before
}

func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		b.Fatal(err)
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
