// SPDX-License-Identifier: Apache-2.0

// Command counters increments a shared counter from ten goroutines, then uses a counter as a rate
// limit. It needs `margay serve` and a cache named counters.
package main

import (
	"context"
	"log"
	"os"
	"sync"
	"time"

	"margay.dev/client"
)

func main() {
	if err := run(context.Background(), log.New(os.Stdout, "", 0)); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, out *log.Logger) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	c, err := client.ConnectNamed(ctx, "local") // the context that `margay serve` wrote
	if err != nil {
		return err
	}
	defer c.Close()
	counters := c.Cache("counters")
	if _, err := counters.Delete(ctx, "visits"); err != nil {
		return err
	}

	// The broker adds atomically, and a retried increment counts once.
	errs := make([]error, 10)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() {
			for range 100 {
				if _, _, err := counters.Add(ctx, "visits", 1); err != nil {
					errs[i] = err
					return
				}
			}
		})
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	e, err := counters.Get(ctx, "visits")
	if err != nil {
		return err
	}
	visits, err := e.Int64()
	if err != nil {
		return err
	}
	out.Printf("visits: %d", visits)

	return limit(ctx, counters, out)
}

// limit allows three calls per minute. The first call creates the counter, which expires a minute later.
func limit(ctx context.Context, counters *client.Cache, out *log.Logger) error {
	for call := range 4 {
		n, _, err := counters.Add(ctx, "calls/ann", 1, client.InitialTTL(time.Minute))
		if err != nil {
			return err
		}
		out.Printf("call %d of ann: let through %v", call+1, n <= 3)
	}
	return nil
}
