// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"sync"
	"time"

	"margay.dev/wire/wait"
)

const laneLimitInterval = 100 * time.Millisecond

type laneLimitKey struct{}

// OnLaneLimit returns a context with which [Conn.OpenLane] calls relieve while it waits at the peer's lane
// limit: at once, and then every 100 ms. relieve can close other lanes, and must not block.
func OnLaneLimit(ctx context.Context, relieve func()) context.Context {
	return context.WithValue(ctx, laneLimitKey{}, relieve)
}

// reportLaneLimit calls the function of [OnLaneLimit] until stop is called.
func reportLaneLimit(ctx context.Context) (stop func()) {
	relieve, ok := ctx.Value(laneLimitKey{}).(func())
	if !ok {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var reporter sync.WaitGroup
	reporter.Go(func() {
		for ctx.Err() == nil {
			relieve()
			wait.Sleep(ctx, laneLimitInterval)
		}
	})
	return func() {
		cancel()
		reporter.Wait()
	}
}
