// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"margay.dev/cluster/load"
	"margay.dev/cluster/load/margay"
)

// Put runs a put workload on an existing cache. If ttl is zero, the keys do not expire.
func (n *Node) Put(ctx context.Context, transport, cache string, spec load.Spec, ttl time.Duration) (*load.Result, error) {
	spec.Workload = load.Put
	spec.Fill()
	where := n.Load(transport)
	where.Stream, where.TTL = cache, ttl
	sys, err := margay.OpenCache(ctx, where, &spec)
	if err != nil {
		return nil, err
	}
	return run(ctx, load.Keyed(sys), spec)
}

// Publish runs a publishing workload on an existing stream.
func (n *Node) Publish(ctx context.Context, transport, stream string, spec load.Spec) (*load.Result, error) {
	spec.Fill()
	where := n.Load(transport)
	where.Stream = stream
	sys, err := margay.Open(ctx, where)
	if err != nil {
		return nil, err
	}
	return run(ctx, sys, spec)
}

// run closes sys, and returns an error unless every request was sent and succeeded.
func run(ctx context.Context, sys load.System, spec load.Spec) (*load.Result, error) {
	r, err := load.Run(ctx, sys, spec, load.Options{})
	switch err = errors.Join(err, sys.Close()); {
	case err != nil:
		return nil, err
	case r.Interrupted:
		return nil, context.Cause(ctx)
	case r.Errors > 0 || r.Missing > 0:
		return nil, fmt.Errorf("%d requests failed, %d got no response: %s", r.Errors, r.Missing, r.FirstError)
	case r.Unsent > 0:
		return nil, fmt.Errorf("%d requests were not sent in time: this machine does not sustain %.0f a second", r.Unsent, spec.Rate)
	}
	return r, nil
}
