// SPDX-License-Identifier: Apache-2.0

// Package workload runs real clients against a stream, a cache, a queue or a Kafka topic, records
// what they observe, and checks it with the history checkers. Process tests and chaos runs share it.
package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/history"
)

// Config describes the clients of a workload.
type Config struct {
	// Log names an existing, empty log.
	Log string
	// Connect returns a client, which may be shared. The caller closes it.
	Connect func(...client.Option) *client.Client
	// Pause is each client's wait between operations. It bounds the size of the history.
	Pause time.Duration
	// Seed selects the keys, values and operations.
	Seed uint64
}

// Workload is a running set of clients.
type Workload interface {
	// Progress waits until n more operations are acknowledged.
	Progress(ctx context.Context, n int64) error
	// Drain waits until the operations that are in flight now have ended.
	Drain(ctx context.Context) error
	// Check stops the clients, reads the log's final state, and returns every violation. Call it
	// once, after the last fault has ended.
	Check(ctx context.Context) []error
	// Operations returns the operations that have ended.
	Operations() []Operation
	// Close ends the workload's goroutines.
	Close()
}

// Operation is the timing of one request, including the client's retries.
type Operation struct {
	Began, Ended time.Time
	Failed       bool
}

// clients holds the goroutines and counts of a workload.
type clients struct {
	Config
	ctx              context.Context //nolint:containedctx // the lifetime of the goroutines
	cancel           context.CancelFunc
	stop             chan struct{} // closed when writers must begin no more operations
	writers, readers sync.WaitGroup
	acked            atomic.Int64
	generators       atomic.Uint64

	mu         sync.Mutex
	inFlight   int
	operations []Operation
	lastErr    error
	violations []error
}

func newClients(cfg Config) *clients {
	ctx, cancel := context.WithCancel(context.Background())
	return &clients{Config: cfg, ctx: ctx, cancel: cancel, stop: make(chan struct{})}
}

func (c *clients) newRand() *rand.Rand { return rand.New(rand.NewPCG(c.Seed, c.generators.Add(1))) }

// proceed waits for ready, and reports whether a writer may begin another operation.
func proceed[T any](c *clients, ready <-chan T) bool {
	select {
	case <-c.stop:
	case <-c.ctx.Done():
	case <-ready:
		return true
	}
	return false
}

// repeat starts a writer that calls do after each pause.
func (c *clients) repeat(do func()) {
	c.writers.Go(func() {
		for proceed(c, time.After(c.Pause)) {
			do()
		}
	})
}

// starting counts an operation as in flight, and returns the time to pass to ended.
func (c *clients) starting() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inFlight++
	return time.Now()
}

// ended counts an operation and returns its outcome.
func (c *clients) ended(began time.Time, err error) history.Outcome {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inFlight--
	c.operations = append(c.operations, Operation{began, time.Now(), err != nil})
	if err == nil {
		c.acked.Add(1)
		return history.Acked
	}
	c.lastErr = err
	switch e := client.AsError(err); {
	case e != nil && e.Class == client.Refused:
		return history.Refused
	case e != nil && e.Class == client.Fatal:
		return history.Fatal
	}
	return history.Unknown
}

// violate records a violation, unless the workload is closing.
func (c *clients) violate(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() == nil {
		c.violations = append(c.violations, fmt.Errorf(format, args...))
	}
}

// Acked returns the number of acknowledged operations.
func (c *clients) Acked() int64 { return c.acked.Load() }

// LastError returns the error of the latest operation that failed, if any.
func (c *clients) LastError() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lastErr
}

func (c *clients) Operations() []Operation {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clip(c.operations) // only ever appended to
}

func (c *clients) Close() {
	c.cancel()
	c.writers.Wait()
	c.readers.Wait()
}

func (c *clients) Progress(ctx context.Context, n int64) error {
	goal := c.Acked() + n
	return c.await(ctx, "acknowledgements", func() bool { return c.Acked() >= goal })
}

func (c *clients) Drain(ctx context.Context) error {
	c.mu.Lock()
	now, left, next := time.Now(), c.inFlight, len(c.operations)
	c.mu.Unlock()
	return c.await(ctx, "the operations in flight", func() bool {
		for ended := c.Operations(); next < len(ended); next++ {
			if !ended[next].Began.After(now) {
				left--
			}
		}
		return left <= 0
	})
}

// await polls cond. It gives up at the first violation, after which cond may never hold.
func (c *clients) await(ctx context.Context, what string, cond func() bool) error {
	for !cond() {
		c.mu.Lock()
		err := ctx.Err()
		if len(c.violations) > 0 {
			err = c.violations[0]
		} else if err != nil && c.lastErr != nil {
			err = fmt.Errorf("%w (last client error: %w)", err, c.lastErr)
		}
		c.mu.Unlock()
		if err != nil {
			return fmt.Errorf("%s: wait for %s: %w", c.Log, what, err)
		}
		time.Sleep(5 * time.Millisecond)
	}
	return nil
}

// finish waits for the writers' last operations, runs audit, ends the readers and runs check.
func finish[V fmt.Stringer](ctx context.Context, c *clients, audit func(context.Context) error, check func() []V) []error {
	close(c.stop)
	abandon := context.AfterFunc(ctx, c.cancel)
	c.writers.Wait()
	abandon()
	err := audit(ctx)
	c.Close()
	found := append(Errors(check()), c.violations...)
	if err != nil {
		found = append(found, fmt.Errorf("read the final state of %s: %w", c.Log, err))
	}
	return found
}

// Errors converts the violations of a history checker.
func Errors[V fmt.Stringer](violations []V) (errs []error) {
	for _, v := range violations {
		errs = append(errs, fmt.Errorf("%s", v))
	}
	return errs
}
