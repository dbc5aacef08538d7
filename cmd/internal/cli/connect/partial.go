// SPDX-License-Identifier: Apache-2.0

package connect

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/code"
)

// Partial records the unavailable shards that a command's reads have left out.
type Partial struct {
	log   string // as the user typed it
	fails bool   // leaving out a shard fails the command

	mu      sync.Mutex
	skipped []uint32
	cause   error // error of the first
}

// SkipUnavailable makes the command's reads leave out a shard that is not served within half of
// --timeout, with a warning. Call it before connecting.
func (conn *Connector) SkipUnavailable(log string) { conn.Partial = &Partial{log: log} }

// ReportUnavailable is like [Connector.SkipUnavailable], for a command whose result is then incomplete. The command
// fails after it has printed the rest.
func (conn *Connector) ReportUnavailable(log string) { conn.Partial = &Partial{log: log, fails: true} }

func (conn *Connector) partialReads() client.Option {
	p := conn.Partial
	return client.WithPartialReads(max(conn.global.Timeout/2, 1), func(shard uint32, cause error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if slices.Contains(p.skipped, shard) {
			return
		}
		if p.skipped = append(p.skipped, shard); p.cause == nil {
			p.cause = cause
		}
		conn.term.Warn("%s: shard %d is unavailable: %s", p.log, shard, command.Message(cause))
	})
}

// Shards returns the shards that were left out. p may be nil.
func (p *Partial) Shards() []uint32 {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Sorted(slices.Values(p.skipped))
}

// Incomplete returns the error of a command that succeeded apart from the shards it left out.
func (p *Partial) Incomplete() error {
	shards := p.Shards()
	if len(shards) == 0 || !p.fails {
		return nil
	}
	list := strings.ReplaceAll(strings.Trim(fmt.Sprint(shards), "[]"), " ", ", ")
	return &exit.Error{
		Err:     code.New(code.From(p.cause).Code, "%s: left out shard %s", p.log, list).WithClass(code.ClassRefused),
		Data:    "the result covers only the other shards",
		Do:      "see `margay status`, and run the command again when the shard is served",
		Details: map[string][]uint32{"unavailable_shards": shards},
	}
}

// ServedShards returns an option that selects the shards that are served, or none if all are.
func ServedShards(ctx context.Context, c *client.Client, log string, shards int) []client.SubscribeOption {
	offsets, err := c.Offsets(ctx, log)
	if err != nil || len(offsets) == shards {
		return nil // the subscription reports errors
	}
	served := make([]uint32, len(offsets))
	for i, o := range offsets {
		served[i] = o.Shard
	}
	return []client.SubscribeOption{client.Shards(served...)}
}

// NameUnavailable warns of unavailable shards while a reader that needs all of them is being set up.
func NameUnavailable(ctx context.Context, c *client.Client, log string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var asking sync.WaitGroup
	asking.Go(func() { _, _ = c.Offsets(ctx, log) }) // the reader reports errors
	return func() {
		cancel()
		asking.Wait()
	}
}
