// SPDX-License-Identifier: Apache-2.0

package servers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"strconv"

	"margay.dev/bench/internal/crowd"
	"margay.dev/client"
	"margay.dev/wire/control"
)

// The clients' logs. They subscribe to another stream than they publish to, so that a new client
// costs the others nothing.
const (
	publishedStream  = "herd"
	subscribedStream = "events"
	cache            = "settings"
	queue            = "jobs"
)

// ServeCrowd runs Margay's clients with the default options, until in ends or ctx does. Each
// publishes to the shard of its own key.
func ServeCrowd(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	if len(args) != 3 && len(args) != 4 {
		return errors.New("want ROLE ADDRESS CONTEXT [TOKEN]")
	}
	role, address := args[0], args[1]
	k, err := control.LoadContext(args[2])
	if err != nil {
		return err
	}
	options := []client.Option{client.WithContext(*k)}
	if len(args) == 4 {
		options = []client.Option{client.WithCA([]byte(k.CA)), client.WithToken(args[3])}
	}
	return crowd.Serve(ctx, in, out, func(connecting context.Context, number int) (crowd.Publish, error) {
		c, err := client.Internal.Connect(connecting, address, options...)
		if err != nil {
			return nil, err
		}
		key := strconv.Itoa(number)
		if role == crowd.Ordinary {
			if err := startReading(connecting, ctx, c, key); err != nil {
				c.Close()
				return nil, err
			}
		}
		p := c.Publisher(publishedStream)
		return func(ctx context.Context) error {
			_, err := p.Publish(ctx, client.Record{Key: []byte(key), Value: []byte("back")})
			return err
		}, nil
	})
}

// startReading gets a key, and starts a subscription, a watch and a consumer that last as long as
// running.
func startReading(connecting, running context.Context, c *client.Client, key string) error {
	settings := c.Cache(cache)
	if _, err := settings.Get(connecting, key); err != nil && !errors.Is(err, client.ErrNotFound) {
		return err
	}
	sub, err := c.Subscribe(connecting, subscribedStream)
	if err != nil {
		return err
	}
	watch, err := settings.Watch(connecting, client.FromNow())
	if err != nil {
		return err
	}
	consumer, err := c.Queue(queue).Consume(connecting, "workers")
	if err != nil {
		return err
	}
	go discard(sub.Records(running))
	go discard(watch.Changes(running))
	go discard(consumer.Messages(running))
	return nil
}

// discard reads items until they end. An error ends the process, because a figure for clients that
// have stopped reading would be too low.
func discard[T any](items iter.Seq2[T, error]) {
	for _, err := range items {
		if err != nil && !errors.Is(err, context.Canceled) {
			fmt.Fprintln(os.Stderr, "a client's reader failed:", err)
			os.Exit(1)
		}
	}
}
