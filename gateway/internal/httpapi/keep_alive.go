// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"

	"margay.dev/client"
	"margay.dev/wire/token"
)

// A worker is a consumer of its group during each receive, and until that receive's messages are settled or
// expired. The gateway keeps no consumer beyond that, so a temporary group's time runs from the worker's last
// request. A worker that wants no message for longer than that time uses this route.

type groupLifetime struct {
	DeleteAfter int64 `json:"delete_after_ms" doc:"Milliseconds without a consumer after which the group is deleted; 0 if it is permanent"`
}

func (g *Gateway) registerKeepAlive() {
	register(g, operation{
		id: "keep-group-alive", route: "POST /queues/{name}/groups/{group}/keep-alive", tag: "messages", needs: token.Consume,
		summary:     "Restart a temporary group's time without a consumer",
		description: "A receive does that too. The status is 404 if the group has been deleted.",
		returns:     bodies{jsonType: groupLifetime{}},
	}, keepAlive)
}

func keepAlive(ctx context.Context, c *call, in *GroupPath) error {
	if err := c.g.addReader(); err != nil {
		return err
	}
	defer c.g.removeReader()
	queue := c.session.queue(c.log)
	info, err := queue.Group(in.Group).Info(ctx)
	if err != nil {
		return err
	}
	if info.Config.DeleteAfter > 0 {
		consumer, err := queue.Consume(ctx, in.Group, client.MustExist(), client.MaxInFlight(1), client.ConsumerName("gateway"))
		if err != nil {
			return err
		}
		consumer.Close() // it releases any message that has arrived
	}
	return c.ok(groupLifetime{info.Config.DeleteAfter.Milliseconds()})
}
