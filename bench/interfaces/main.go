// SPDX-License-Identifier: Apache-2.0

//go:build unix

// Command interfaces runs one case of sdk/typescript/tools/bench-interfaces.ts with the Go client, and
// prints its CPU seconds. It connects with the current context.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/bench/internal/program"
	"margay.dev/client"
	"margay.dev/wire/control"
)

func main() { program.Main("interfaces", run) }

// workload is one case's input.
type workload struct {
	c      *client.Client
	log    string
	values [][]byte // one batch
	count  int      // records or operations
	width  int      // operations in flight
}

func run(ctx context.Context, args []string, out, errOut io.Writer) error {
	var w workload
	fs := program.Flags("interfaces", errOut)
	feature := fs.String("feature", "", "what to measure, such as put")
	file := fs.String("values", "", "file with one batch of values, one on each line")
	contextFile := fs.String("context", "", "the node's context file")
	fs.StringVar(&w.log, "log", "", "name of the stream, cache or queue")
	fs.IntVar(&w.count, "count", 1, "records or operations")
	fs.IntVar(&w.width, "width", 1, "operations in flight")
	if err := fs.Parse(args); err != nil {
		return err
	}
	lines, err := os.ReadFile(*file)
	if err != nil {
		return err
	}
	w.values = bytes.Split(lines, []byte("\n"))
	k, err := control.LoadContext(*contextFile)
	if err != nil {
		return err
	}
	if w.c, err = client.Internal.Connect(ctx, "", client.WithContext(*k)); err != nil {
		return err
	}
	defer w.c.Close()
	began := cpuTime()
	if err := w.perform(ctx, *feature); err != nil {
		return err
	}
	_, err = fmt.Fprintln(out, (cpuTime() - began).Seconds())
	return err
}

// cpuTime returns this process's CPU time. The ticks in /proc are too coarse for the shortest cases.
func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // it fails only for bad arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func (w *workload) perform(ctx context.Context, feature string) error {
	switch feature {
	case "publish":
		return w.publish(ctx)
	case "replay":
		s, err := w.c.Subscribe(ctx, w.log, client.FromEarliest())
		if err != nil {
			return err
		}
		defer s.Close()
		return drain(s.Records(ctx), w.count, func(r client.Record) []byte { return r.Value })
	case "list":
		return drain(w.c.Cache(w.log).List(ctx), w.count, func(e client.Entry) []byte { return e.Value })
	case "watch":
		watch, err := w.c.Cache(w.log).Watch(ctx, client.WithSnapshot())
		if err != nil {
			return err
		}
		defer watch.Close()
		return drain(watch.Changes(ctx), w.count, func(c client.Change) []byte { return c.Entry.Value })
	case "work":
		return w.work(ctx)
	}
	var next atomic.Int64
	callers, ctx := errgroup.WithContext(ctx)
	for range w.width {
		callers.Go(func() (err error) {
			for i := int(next.Add(1)) - 1; i < w.count && err == nil; i = int(next.Add(1)) - 1 {
				err = w.operate(ctx, feature, strconv.Itoa(i), w.values[i%len(w.values)])
			}
			return err
		})
	}
	return callers.Wait()
}

// operate performs one operation of a feature that has no batches.
func (w *workload) operate(ctx context.Context, feature, id string, value []byte) (err error) {
	switch feature {
	case "put":
		_, err = w.c.Cache(w.log).Put(ctx, "user/"+id, value)
	case "get":
		_, err = w.c.Cache(w.log).Get(ctx, "user/"+id)
	case "increment":
		_, _, err = w.c.Cache(w.log).Add(ctx, "count/"+id, 1)
	case "lock":
		err = w.c.Cache(w.log).WithLock(ctx, "lock/"+id, func(context.Context, client.LockFence) error { return nil })
	case "call":
		_, err = w.c.Queue(w.log).Call(ctx, client.Record{Value: value})
	case "schedule":
		_, err = w.c.Queue(w.log).Schedule("go-"+id).Create(ctx, client.ScheduleConfig{Cron: "@yearly", Value: value})
	default:
		err = fmt.Errorf("feature %q is unknown", feature)
	}
	return err
}

func (w *workload) publish(ctx context.Context) error {
	p, records := w.c.Publisher(w.log), make([]client.Record, len(w.values))
	for sent := 0; sent < w.count; sent += len(records) {
		for i, value := range w.values {
			records[i] = client.Record{Value: value}
		}
		if _, err := p.PublishBatch(ctx, records...); err != nil {
			return err
		}
	}
	return nil
}

func (w *workload) work(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var handled atomic.Int64
	return w.c.Queue(w.log).Work(ctx, "go", func(_ context.Context, m *client.Message) error {
		if len(m.Value) > 0 && handled.Add(1) == int64(w.count) {
			stop()
		}
		return nil
	})
}

// drain reads items until count of them have had a value.
func drain[T any](items iter.Seq2[T, error], count int, value func(T) []byte) error {
	for item, err := range items {
		if err != nil {
			return err
		}
		if len(value(item)) > 0 {
			count--
		}
		if count == 0 {
			return nil
		}
	}
	return errors.New("values are missing")
}
