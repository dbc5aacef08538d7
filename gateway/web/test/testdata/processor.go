// SPDX-License-Identifier: Apache-2.0

// Processor runs the processor of processors.test.ts until its standard input ends. It counts the
// records of each key in the stream trips, and fails on a trip that has an error.
package main

import (
	"context"
	"errors"
	"io"
	"log"
	"os"

	"margay.dev/client"
)

type trip struct{ Error string }

func main() {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	c, err := client.ConnectDefault(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	err = c.StreamOf[trip]("trips").Process(ctx, "billing", c.CacheOf[int]("vehicles"),
		func(_ context.Context, _ *client.Tx, t trip, trips *int) error {
			if t.Error != "" {
				return errors.New(t.Error)
			}
			*trips++
			return nil
		})
	if ctx.Err() == nil {
		log.Fatal(err)
	}
}
