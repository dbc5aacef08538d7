// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"margay.dev/client"
	"margay.dev/wire"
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

// skipLostUnlessStream lets a durable read of a cache or a queue continue after deleted records, as the
// client's does. Those logs delete records in normal use.
func (in *readInput) skipLostUnlessStream(ctx context.Context, c *call) error {
	if in.Durable == "" || in.SkipLost {
		return nil
	}
	info, err := c.session.client.Info(ctx, c.log)
	if err != nil {
		return err
	}
	in.SkipLost = info.Keep == wire.KeepNewest || info.Keep == wire.KeepUnsettled
	return nil
}

// explainOvertaken names the remedy if a read could not start at its cursor. The subscription that
// has failed does not know the durable name; see [readInput.atCursor].
func (in *readInput) explainOvertaken(c *call, err error) error {
	if in.Durable == "" || !errors.Is(err, code.OutOfRange) {
		return err
	}
	explained := *code.From(err)
	explained.Message += fmt.Sprintf(": to continue after deleted records, run `margay stream cursor-skip-lost %s %s`, or use skip_lost",
		c.log, in.Durable)
	return &explained
}

// atCursor returns the committed position of a durable subscription, which it creates at start if it
// is missing. It holds the cursor only for that moment. A commit may arrive at any gateway and must
// take the cursor over, which would end a tail that held it.
func (in *readInput) atCursor(ctx context.Context, c *call, start client.SubscribeOption) (client.SubscribeOption, error) {
	opts := in.options(start, client.Shards(in.Shards...), client.Durable(in.Durable), client.ManualCommit(),
		client.UntilMark(), client.ReceiveBuffer(1))
	if in.SkipLost { // it can create the cursor of an added shard after lost records
		opts = append(opts, client.SkipLost())
	}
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
