// SPDX-License-Identifier: Apache-2.0

package warn

import (
	"context"
	"slices"

	"margay.dev/broker"
	"margay.dev/client"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// OfNewFilter says which messages a changed filter applies to. People expect a corrected one to
// deliver the messages that its predecessor has missed.
func OfNewFilter(term *terminal.Terminal, queue, group string) {
	if term.Format() == output.Text {
		term.Warn("group %s: the filter changes from its first waiting message on, or else only for new messages; "+
			"to apply it to all retained ones, run `margay group seek %s %s earliest`, which also redelivers those that are settled", group, queue, group)
	}
}

// OfWildcards warns of the parts of a group's filter that seem to be in another system's notation.
// Call it after the change, because scripts parse the standard error of a failure as one JSON object.
func OfWildcards(term *terminal.Terminal, group string, filter *control.KeyFilter) {
	for _, text := range filter.WildcardWarnings() {
		term.Warn("warning: group %s: %s", group, text)
	}
}

// IfUnselected warns if a queue has groups, and all their filters miss a schedule's ticks. It stays silent if
// the key may not list the groups.
func IfUnselected(ctx context.Context, term *terminal.Terminal, q *client.Queue, queue, name string) {
	groups, err := q.Groups(ctx)
	selects := func(g *client.GroupInfo) bool {
		return g.Config.Filter == nil || (*batch.KeyFilter)(g.Config.Filter).Matches([]byte(name))
	}
	if err == nil && len(groups) > 0 && !slices.ContainsFunc(groups, selects) {
		term.Warn("warning: schedule %s of %s: the key of its messages is its name, which no group's filter selects; "+
			"see `margay group list %[2]s`", name, queue)
	}
}

// OfCron warns of a cron expression that may not mean what its author expects.
func OfCron(term *terminal.Terminal, rules *broker.ScheduleRules, queue, name, cron string) {
	if warning := rules.Warning(cron); warning != "" {
		term.Warn("warning: schedule %s of %s: %s", name, queue, warning)
	}
}
