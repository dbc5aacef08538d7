// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"margay.dev/bench/internal/node"
	"margay.dev/client"
	"margay.dev/cluster/load"
)

const callQueue = "calls"

// handler computes a worker's reply.
type handler func(context.Context, *client.Message) ([]byte, error)

func echo(_ context.Context, m *client.Message) ([]byte, error) { return m.Value, nil }

// measureCalls measures calls to a worker that has its own connection, and one handler per call in
// flight. A reply that differs from its request counts as an error.
func measureCalls(ctx context.Context, nd *node.Node, transport string, spec load.Spec, o load.Options, reply handler) (*load.Result, error) {
	if err := nd.Queue(ctx, callQueue); err != nil {
		return nil, err
	}
	worker, err := nd.Connect(ctx, transport)
	if err != nil {
		return nil, err
	}
	defer worker.Close()
	consumer, err := worker.Queue(callQueue).Consume(ctx, "workers", client.Concurrency(spec.InFlight))
	if err != nil {
		return nil, err
	}
	defer consumer.Close()
	running, stop := context.WithCancel(ctx)
	defer stop()
	var working sync.WaitGroup
	var workerErr error
	working.Go(func() {
		if err := consumer.HandleCalls(running, spec.InFlight, reply); running.Err() == nil {
			workerErr = errors.Join(errors.New("the worker ended early"), err)
			stop() // the calls in flight would never end
		}
	})
	spec.Workload = load.Pub
	result, err := load.Run(running, callers{node: nd, transport: transport, inFlight: spec.InFlight}, spec, o)
	stop()
	working.Wait()
	return result, errors.Join(workerErr, err)
}

// callers adapts calls to the pub workload: a message counts as acknowledged when its reply has arrived.
type callers struct {
	node      *node.Node
	transport string
	inFlight  int
}

// Publisher connects a caller.
func (s callers) Publisher(ctx context.Context, _ int, done load.Done) (load.Publisher, error) {
	c, err := s.node.Connect(ctx, s.transport)
	if err != nil {
		return nil, err
	}
	queue := c.Queue(callQueue)
	var numbers atomic.Uint64
	return load.NewCalls(s.inFlight, done, c.Close, func(_ string, msg []byte) error {
		// Messages can share a stamp. The number makes each unique, which exposes swapped replies.
		request, n := slices.Clone(msg), numbers.Add(1)
		binary.LittleEndian.PutUint64(request, n)
		reply, err := queue.Call(ctx, client.Record{Value: request})
		if err == nil && !bytes.Equal(reply.Value, request) {
			return fmt.Errorf("the reply to call %d differs from its request", n)
		}
		return err
	}), nil
}

// Subscribe is not supported.
func (callers) Subscribe(context.Context, load.Subscription) (io.Closer, error) {
	return nil, errors.ErrUnsupported
}

// Close does nothing, because each caller owns its client.
func (callers) Close() error { return nil }
