// SPDX-License-Identifier: Apache-2.0

// Package warn holds the warnings about risky or mistyped settings that several families of
// commands give, such as `group create` and `apply`.
package warn

import (
	"context"
	"errors"
	"slices"

	"margay.dev/broker"
	"margay.dev/client"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// ClusterSize returns the number of brokers that accept new shards, or 0 for a single node. Only
// operators may list brokers, so for others it counts the target's addresses.
func ClusterSize(ctx context.Context, c *control.Client, t *connect.Target) int {
	nodes, err := c.Nodes(ctx)
	if err != nil && len(t.Addresses) > 1 {
		return len(t.Addresses)
	}
	return len(slices.DeleteFunc(nodes, func(n control.NodeDocument) bool { return n.PeerAddress == "" || n.Draining }))
}

// OfSingleCopy warns that logs in a cluster got one replica by default.
func OfSingleCopy(term *terminal.Terminal, subject string, brokers int) {
	term.Advise("warning: %s has 1 replica until the cluster has %d brokers, and it has %d. "+
		"Losing that broker's disk meanwhile loses the records.", subject, control.DefaultReplicas, brokers)
}

// MissingScope reports whether a namespace, and also its tenant, is known not to exist. Only a
// tenant's administrators may ask.
func MissingScope(ctx context.Context, c *control.Client, tenant, namespace string) (noTenant, noNamespace bool) {
	if tenant == control.DefaultTenant && namespace == control.DefaultNamespace {
		return false, false
	}
	if _, err := c.Tenancy().Namespaces(tenant).Get(ctx, namespace); !errors.Is(err, code.NotFound) {
		return false, false
	}
	_, err := c.Tenancy().Tenants().Get(ctx, tenant)
	return errors.Is(err, code.NotFound), true
}

// OfMissingScope explains an empty listing if its namespace does not exist, and reports whether
// it did.
func OfMissingScope(ctx context.Context, term *terminal.Terminal, c *control.Client, tenant, namespace string) bool {
	noTenant, noNamespace := MissingScope(ctx, c, tenant, namespace)
	switch {
	case noTenant:
		term.Warn("warning: tenant %s does not exist; see `margay tenant list`", tenant)
	case noNamespace:
		term.Warn("warning: namespace %s/%s does not exist; see `margay namespace list --tenant %[1]s`", tenant, namespace)
	}
	return noNamespace
}

// FromServer prints the warnings in a response. Call it after the change, because scripts parse the
// standard error of a failure as one JSON object.
func FromServer(term *terminal.Terminal, warnings []string) {
	for _, text := range warnings {
		term.Warn("warning: %s", human.Printable(text))
	}
}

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

// IfUnselected warns if no group of a queue selects a schedule's ticks.
func IfUnselected(ctx context.Context, term *terminal.Terminal, q *client.Queue, queue, name string) {
	if warning := client.Internal.ScheduleWarnings(ctx, q)(name); warning != "" {
		term.Warn("warning: schedule %s of %s: %s; see `margay group list %[2]s`", name, queue, warning)
	}
}

// OfCron warns of a cron expression that may not mean what its author expects.
func OfCron(term *terminal.Terminal, rules *broker.ScheduleRules, queue, name, cron string) {
	if warning := rules.Warning(cron); warning != "" {
		term.Warn("warning: schedule %s of %s: %s", name, queue, warning)
	}
}
