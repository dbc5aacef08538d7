// SPDX-License-Identifier: Apache-2.0

// Package crowd runs many clients of any system in one process, for `herd` and `fleet`. The
// process reads each [Order] from its input as JSON, and responds with a [Result].
package crowd

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/wire/wait"
)

// retryPause follows a call that has failed. The client libraries do most retries themselves.
const retryPause = 100 * time.Millisecond

// The roles of a crowd's clients.
const (
	// Publisher clients only publish.
	Publisher = "publisher"
	// Ordinary clients also get a key, subscribe to a stream, watch a cache and consume a queue.
	Ordinary = "ordinary"
)

// Publish publishes one record with one client, and waits for the acknowledgement.
type Publish func(context.Context) error

// Connect connects a further client. It stays connected until the process ends.
type Connect func(ctx context.Context, number int) (Publish, error)

// Order makes each client publish once.
type Order struct {
	Clients int // those that do not exist yet connect first
	AtOnce  int
	Within  time.Duration
}

// Result is the outcome of an [Order].
type Result struct {
	Done    int       // clients whose record was acknowledged
	Last    time.Time // when the last of them was
	Retried int       // those of them that had to repeat a call, because it had failed
	Error   string    // error of one client that failed
}

// Serve carries out orders until in ends.
func Serve(ctx context.Context, in io.Reader, out io.Writer, connect Connect) error {
	var clients []Publish
	for orders := json.NewDecoder(in); ; {
		var o Order
		if err := orders.Decode(&o); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		clients = append(clients, make([]Publish, o.Clients-len(clients))...)
		if err := json.NewEncoder(out).Encode(o.run(ctx, clients, connect)); err != nil {
			return err
		}
	}
}

func (o Order) run(ctx context.Context, clients []Publish, connect Connect) (r Result) {
	ctx, cancel := context.WithTimeout(ctx, o.Within)
	defer cancel()
	try := func(i int) (err error) {
		if clients[i] == nil {
			if clients[i], err = connect(ctx, i); err != nil {
				return err
			}
		}
		return clients[i](ctx)
	}
	var mu sync.Mutex
	var all errgroup.Group
	all.SetLimit(o.AtOnce)
	for i := range clients {
		all.Go(func() error {
			err := try(i)
			retried := err != nil
			for err != nil && wait.Sleep(ctx, retryPause) {
				err = try(i)
			}
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			r.Done++
			if retried {
				r.Retried++
			}
			r.Last = time.Now()
			return nil
		})
	}
	if err := all.Wait(); err != nil {
		r.Error = err.Error()
	}
	return r
}
