// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	recreatedLog = "chaos-recreated"
	// newcomerWait is how long a new client tries. It may have to wait for the partition to end.
	newcomerWait = 3 * time.Second
)

// recreate cuts the leader of a log off from the control plane, deletes the log and creates it
// again. New clients then publish to it. Each must reach the new log or wait.
func (t target) recreate(ctx context.Context) (string, error) {
	const tenant, namespace = control.DefaultTenant, control.DefaultNamespace
	preset := pick(t.rng, presets)
	logs, spec := t.Control().Logs(preset), control.LogSpec{Name: recreatedLog, Replicas: new(pick(t.rng, []int{1, 3}))}
	if _, err := logs.Create(ctx, tenant, namespace, spec); err != nil {
		return "", err
	}
	shards, err := t.Await(ctx, recreatedLog, local.Online)
	if err != nil {
		return "", err
	}
	t.broker = shards[0].Leader
	if err := t.Partition(t.broker, t.ControlPlanes()...); err != nil {
		return "", err
	}
	t.run.pause(time.Duration(t.rng.IntN(2)) * 3 * time.Second) // so that the broker may know it is cut off
	if err := logs.Delete(ctx, tenant, namespace, recreatedLog, 0); err != nil {
		return "", err
	}
	if _, err := logs.Create(ctx, tenant, namespace, spec); err != nil {
		return "", err
	}
	results := t.publishAsNewcomers(ctx)
	t.afterwards(func(ctx context.Context) error {
		return errors.Join(t.checkNewcomers(ctx, results), logs.Delete(ctx, tenant, namespace, recreatedLog, 0))
	})
	return fmt.Sprintf("a %s with replicas=%d, unknown to %s", preset, *spec.Replicas, t.broker), nil
}

// publishAsNewcomers publishes one record from each of several new clients: one for each broker as
// its only seed, and one with all. It returns their results. A record's key is its index.
func (t target) publishAsNewcomers(ctx context.Context) []error {
	ctx, cancel := context.WithTimeout(ctx, newcomerWait)
	defer cancel()
	all := t.Context().Addresses
	seeds := append(slices.Collect(slices.Chunk(all, 1)), all)
	results := make([]error, len(seeds))
	var wg sync.WaitGroup
	for i := range seeds {
		wg.Go(func() {
			cc := t.Context()
			cc.Addresses = seeds[i]
			c, err := client.Internal.Connect(ctx, "", client.WithContext(cc))
			if err == nil {
				defer c.Close()
				_, err = c.Publisher(recreatedLog).Publish(ctx, client.Record{Key: fmt.Append(nil, i), Value: []byte("new")})
			}
			results[i] = err
		})
	}
	wg.Wait()
	return results
}

func (t target) checkNewcomers(ctx context.Context, results []error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if _, err := t.Await(ctx, recreatedLog, local.Online); err != nil {
		return err
	}
	c, err := client.Internal.Connect(ctx, "", client.WithContext(t.Context()))
	if err != nil {
		return err
	}
	defer c.Close()
	stored := map[string]bool{}
	if _, err := workload.ReadAll(ctx, c, recreatedLog, func(r *client.Record) { stored[string(r.Key)] = true }); err != nil {
		return fmt.Errorf("read %s: %w", recreatedLog, err)
	}
	var found []error
	for i, result := range results {
		switch {
		case result == nil && !stored[fmt.Sprint(i)]:
			found = append(found, fmt.Errorf("S2 lost: the record of new client %d was acknowledged, but is not in %s", i, recreatedLog))
		case errors.Is(result, code.NotFound):
			found = append(found, fmt.Errorf("new client %d was told that an existing log does not exist: %w", i, result))
		}
	}
	return errors.Join(found...)
}
