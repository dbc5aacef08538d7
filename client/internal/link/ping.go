// SPDX-License-Identifier: Apache-2.0

package link

import (
	"cmp"
	"context"
	"time"

	"margay.dev/wire"
)

// Defaults for a broker that reports no keepalive or idle time.
const (
	defaultPing = 3 * time.Second
	defaultIdle = 30 * time.Second
)

// ping sends a Ping at the broker's keepalive interval, and returns when ctx ends or no Pong has
// arrived for the broker's idle time. QUIC's own keepalives are too small to trigger the stateless
// reset by which a restarted broker reports that the connection is gone.
func (c *Conn) ping(ctx context.Context) {
	every := cmp.Or(time.Duration(c.Hello.KeepAliveMs)*time.Millisecond, defaultPing)
	idle := cmp.Or(time.Duration(c.Hello.IdleMs)*time.Millisecond, defaultIdle)
	t := time.NewTicker(every)
	defer t.Stop()
	for {
		select {
		case <-t.C:
			if c.unanswered.Add(1) > int64(max(idle/every, 2)) {
				return
			}
			c.reply(corrPing, &wire.Ping{})
		case <-ctx.Done():
			return
		}
	}
}
