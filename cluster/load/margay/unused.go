// SPDX-License-Identifier: Apache-2.0

package margay

import (
	"context"
	"fmt"

	"margay.dev/client"
	"margay.dev/wire/code"
)

// This file keeps a benchmark from deleting the data of a log that the user has named.

func (s *System) inUse(reason string) error {
	return code.New(code.Conflict, "%s %s is in use: %s; name an unused one, or none to get a temporary one", s.preset, s.name, reason)
}

// checkUnusedQueue returns an error if a named queue has or awaits messages of its own. The benchmark's group
// would ack them, and other groups would get the benchmark's.
func (s *System) checkUnusedQueue(ctx context.Context, c *client.Client) error {
	if s.cfg.Stream == "" {
		return nil
	}
	q := c.Queue(s.name)
	groups, err := q.Groups(ctx)
	if err != nil {
		return err
	}
	if len(groups) > 0 {
		return s.inUse(fmt.Sprintf("it has the group %s", groups[0].Name))
	}
	messages, err := q.Peek(ctx, 1)
	if err != nil {
		return err
	}
	if len(messages) > 0 {
		return s.inUse("it holds messages, which the benchmark would ack")
	}
	for schedule, err := range q.Schedules(ctx, "") {
		if err != nil {
			return err
		}
		return s.inUse(fmt.Sprintf("it has the schedule %s", schedule.Name))
	}
	return nil
}
