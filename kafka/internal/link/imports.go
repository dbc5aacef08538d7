// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"

	"margay.dev/kafka/internal/memory"
	"margay.dev/wire"
)

// StartImports is like [Lane.Start] for one or more requests, of which each succeeds only after its
// predecessor. It discards the responses between the first and the last. If there is only one request, first
// is the zero value.
func (c *Lane) StartImports(ctx context.Context, requests []wire.Import) (first, last Call) {
	size := 0
	for i := range requests {
		size += wire.HeaderSize + requests[i].Size()
	}
	buf := memory.GetBuffer(size)
	defer memory.PutBuffer(buf)
	for i := range requests {
		var correlation uint64
		switch i {
		case len(requests) - 1:
			last = c.expect()
			correlation = last.correlation
		case 0:
			first = c.expect()
			correlation = first.correlation
		default:
			correlation = c.unawaited()
		}
		*buf = wire.AppendFrame(*buf, correlation, &requests[i])
	}
	c.write(ctx, *buf)
	return first, last
}

// unawaited returns a correlation id whose response is discarded.
func (c *Lane) unawaited() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last++
	return c.last
}
