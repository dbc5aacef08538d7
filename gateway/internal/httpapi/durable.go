// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// After another request has taken a cursor over, the pause before it is opened again is random, and its
// bound doubles. Otherwise requests that outlast the pause would take it from each other forever.
const (
	minTakeoverPause = 20 * time.Millisecond
	maxTakeoverPause = 5 * time.Second
)

// KeyFilters selects records by their keys.
type KeyFilters struct {
	Keys     []string `query:"key,explode" doc:"Select records with this key"`
	Prefixes []string `query:"prefix,explode" doc:"Select records whose key has this prefix"`
	Patterns []string `query:"pattern,explode" doc:"Select records whose key matches this topic pattern"`
}

func (f *KeyFilters) options(others ...client.SubscribeOption) []client.SubscribeOption {
	return append(others, client.KeyExact(f.Keys...), client.KeyPrefix(f.Prefixes...), client.Keys(f.Patterns...))
}

type commitInput struct {
	LogPath
	KeyFilters
	Cursor   string `path:"cursor" doc:"Name of the durable subscription" example:"reports"`
	Position string `query:"position" required:"true" doc:"The position of a page, or the id of an event"`
	Holder   string `query:"holder" doc:"From the ready event of an exclusive tail at the same gateway, with the same credential. The status is 409 if that tail has ended"`
}

func commitCursor(ctx context.Context, c *call, in *commitInput) error {
	if err := c.g.addReader(); err != nil {
		return err
	}
	c.onFinish(c.g.removeReader)
	var err error
	if in.Holder != "" {
		err = commitAsHolder(ctx, c, in)
	} else {
		err = c.session.client.CommitCursor(ctx, c.log, in.Cursor, in.Position, in.options()...)
	}
	if err == nil {
		c.writeHeader(http.StatusNoContent)
	}
	return err
}

// atCursor returns the committed position of a durable subscription, which it creates at start if it
// is missing. It holds the cursor only for that moment. A commit may arrive at any gateway and must
// take the cursor over, which would end a tail that held it.
func (in *readInput) atCursor(ctx context.Context, c *call, start client.SubscribeOption) (client.SubscribeOption, error) {
	opts := in.options(start, client.Shards(in.Shards...), client.Durable(in.Durable), client.ManualCommit(),
		client.SkipLost(), client.UntilMark(), client.ReceiveBuffer(1))
	backoff := wait.Backoff{First: minTakeoverPause, Max: maxTakeoverPause}
	for {
		sub, err := c.session.client.Subscribe(ctx, c.log, opts...)
		if err == nil {
			position := sub.Position()
			sub.Close()
			return client.FromPosition(position), nil
		}
		if !errors.Is(err, code.TakenOver) {
			return nil, err
		}
		if !wait.Sleep(ctx, rand.N(backoff.Next())) {
			return nil, err
		}
	}
}
