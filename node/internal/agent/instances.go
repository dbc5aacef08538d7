// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"margay.dev/wire/wait"
)

// instances returns the control-plane instances. The caller must not modify the result.
func (a *Agent) instances() []*instance {
	if known := a.known.Load(); known != nil {
		return *known
	}
	return nil
}

// SetInstances replaces [Config.URLs], as nodes join and leave. Calls must not overlap.
func (a *Agent) SetInstances(urls []string) error {
	next, err := parseURLs(urls)
	if err != nil {
		return err
	}
	for _, old := range a.instances() {
		if i := slices.IndexFunc(next, func(in *instance) bool { return in.url == old.url }); i >= 0 {
			next[i] = old
		}
	}
	a.known.Store(&next)
	wait.Signal(a.knownChanged)
	return nil
}

// attendAll keeps one call of [Agent.attend] running in g for each instance, until ctx ends.
func (a *Agent) attendAll(ctx context.Context, g *errgroup.Group) error {
	attended := map[*instance]context.CancelFunc{}
	for {
		current := a.instances()
		for _, in := range current {
			if attended[in] == nil {
				attended[in] = a.startAttending(ctx, g, in)
			}
		}
		for in, cancel := range attended {
			if !slices.Contains(current, in) {
				cancel()
				delete(attended, in)
			}
		}
		select {
		case <-a.knownChanged:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (a *Agent) startAttending(ctx context.Context, g *errgroup.Group, in *instance) context.CancelFunc {
	ctx, cancel := context.WithCancel(ctx)
	g.Go(func() error {
		if err := a.attend(ctx, in); ctx.Err() == nil {
			return err
		}
		return nil
	})
	return cancel
}

// attend reports to one instance and follows it, until ctx ends or the broker is rejected.
func (a *Agent) attend(ctx context.Context, in *instance) error {
	g, ctx := errgroup.WithContext(ctx)
	if a.cfg.FollowKeys {
		g.Go(func() error { return a.followKeys(ctx, in) })
	}
	g.Go(func() error { return a.sendHeartbeats(ctx, in) })
	if m, ok := a.broker.(measurer); ok {
		g.Go(func() error { return a.sendMeasurements(ctx, in, m) })
	}
	g.Go(func() error {
		return a.retry(ctx, in,
			func() error { return a.resolve(ctx, in, a.poll(ctx, in)) },
			func(err error) bool { return errors.Is(err, errSuperseded) || errors.Is(err, errRemoved) })
	})
	return g.Wait()
}
