// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

const (
	clockJump = "clock-jump"
	jump      = 2 * time.Minute // far beyond workload.Lifetime

	agingStream, agingCache = "chaos-max-age", "chaos-ttl"
)

// startExpiry starts the clients that notice records and keys which expire early.
func (l *load) startExpiry(ctx context.Context, c *local.Cluster, seed uint64) error {
	stream := control.LogSpec{Name: agingStream, MaxAge: new(control.Duration(workload.Lifetime))}
	if err := errors.Join(l.create(ctx, c, control.PresetStream, stream), l.create(ctx, c, control.PresetCache, control.LogSpec{Name: agingCache})); err != nil {
		return err
	}
	cfg := workload.Config{Log: agingStream, Pause: 2 * pause, Seed: seed, Connect: func(...client.Option) *client.Client { return l.client }}
	l.workloads = append(l.workloads, namedWorkload{"expiry", workload.StartExpiry(cfg, agingCache)})
	return nil
}

// jumpClock steps the clock of the broker that leads a log with a maximum age or with TTLs. In one
// case of three, the broker also restarts, so that it has never known the right time.
func (t target) jumpClock(ctx context.Context) (string, error) {
	if log := pick(t.rng, []string{agingStream, agingCache}); slices.Contains(t.run.load.builtIn, log) {
		shards, err := t.Await(ctx, log, local.Online)
		if err != nil {
			return "", err
		}
		t.broker = shards[0].Leader
	}
	step := pick(t.rng, []time.Duration{jump, jump, jump, -jump})
	detail, err := fmt.Sprintf("%s by %+.0fs", t.broker, step.Seconds()), t.SetClock(step, t.broker)
	if err == nil && t.rng.IntN(3) == 0 {
		return detail + ", restarted", errors.Join(t.Kill(ctx, t.broker), t.Start(ctx, t.broker))
	}
	return detail, err
}
