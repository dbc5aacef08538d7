// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/bench/internal/node"
	"margay.dev/client"
	"margay.dev/cluster/local"
)

// This file observes a cluster whose control plane is stopped, through its brokers alone.

const (
	pollInterval = 50 * time.Millisecond
	patience     = 2 * time.Minute
)

// stopControlPlane kills every instance once the logs are online. The caller closes the returned
// node, which holds a token for the brokers' metrics.
func (b *bench) stopControlPlane(ctx context.Context, logs ...string) (*node.Node, error) {
	if err := b.await(ctx, logs, local.Online); err != nil {
		return nil, err
	}
	n, err := node.New(b.Context())
	if err != nil {
		return nil, err
	}
	if _, err = b.onlyLeader(ctx, n); err == nil { // obtains the token
		err = b.Kill(ctx, b.ControlPlanes()...)
	}
	if err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

// onlyLeader returns the broker that leads shards, if there is exactly one and all replicas are
// current. Otherwise it returns "".
func (b *bench) onlyLeader(ctx context.Context, n *node.Node) (string, error) {
	var leaders []string
	for _, p := range b.Processes()[:len(b.Brokers())] {
		m, err := n.MetricsAt(ctx, p.HTTP)
		if err != nil || m["margay_replication_degraded_shards"]+m["margay_peers_unreachable"] > 0 {
			return "", err
		}
		if m[`margay_shards{state="open"}`] > 0 {
			leaders = append(leaders, p.Name)
		}
	}
	if len(leaders) != 1 {
		return "", nil
	}
	return leaders[0], nil
}

// awaitServed returns when the leader of every shard of the logs has responded to c.
func awaitServed(ctx context.Context, c *client.Client, logs []string) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var g errgroup.Group
	for _, log := range logs {
		g.Go(func() error {
			if _, err := c.Offsets(ctx, log); err != nil { // retries until ctx ends
				return fmt.Errorf("read the offsets of %s: %w", log, err)
			}
			return nil
		})
	}
	return g.Wait()
}
