// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"iter"
	"strings"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Schedule describes a schedule, without the value and the headers of its messages.
type Schedule = control.ScheduleSummary

// Schedules iterates over the schedules of all queues in the client's namespace, in order of queue and name.
// It covers the queues on which the credential may publish, consume or manage. An error is the last element.
// If some queues cannot be reached, the schedules of the others come first, and the error is a
// [code.Unavailable] that names the queues.
func (c *Client) Schedules(ctx context.Context) iter.Seq2[Schedule, error] {
	return func(yield func(Schedule, error) bool) {
		if err := c.eachSchedule(ctx, yield); err != nil {
			yield(Schedule{}, err)
		}
	}
}

func (c *Client) eachSchedule(ctx context.Context, yield func(Schedule, error) bool) error {
	tenant, namespace, _, err := c.place("x")
	if err != nil {
		return err
	}
	var unreachable []string
	for cursor := ""; ; {
		page, err := c.http.Schedules(ctx, tenant, namespace, cursor)
		if err != nil {
			return err
		}
		for i := range page.Items {
			if !yield(page.Items[i], nil) {
				return nil
			}
		}
		for _, q := range page.Unreachable {
			unreachable = append(unreachable, q.Queue+" ("+q.Error+")")
		}
		if cursor = page.Next; cursor == "" {
			break
		}
	}
	if len(unreachable) > 0 {
		return code.New(code.Unavailable, "the list lacks the schedules of %s", strings.Join(unreachable, ", "))
	}
	return nil
}
