// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

// kafkaLookup limits the search for a log's Kafka groups. Native groups need no control plane, so
// their commands must not wait long for it. The limit grows with the command's timeout, because the
// search takes seconds on a slow link.
func kafkaLookup(timeout time.Duration) time.Duration {
	const least, most = 2 * time.Second, 10 * time.Second
	return min(max(timeout/5*3, least), most)
}

// kafkaGroupsOf returns the Kafka groups that use a log, for a hint. It returns none if they cannot be read.
// It warns only of a timeout, because a user of native groups may have no access to the control plane.
func (a *app) kafkaGroupsOf(ctx context.Context, q *queued) (all []control.KafkaGroup, timedOut bool) {
	ctx, cancel := context.WithTimeout(ctx, kafkaLookup(a.Global.Timeout))
	defer cancel()
	err := a.Conn.WithREST(func(c *control.Client) error {
		tenant, namespace, name, err := control.SplitName(q.full, "", "")
		if err == nil {
			all, _, err = c.KafkaGroupsOf(ctx, tenant, namespace, name)
		}
		return err
	})
	// A share group is one of the log's native groups.
	all = slices.DeleteFunc(all, func(g control.KafkaGroup) bool { return g.Protocol == control.KafkaProtocolShare })
	timedOut = err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded)
	if timedOut && a.Format() != output.JSON { // scripts parse standard error as one JSON error
		a.Warn("the search for Kafka groups of %s timed out; see `margay kafka-group list`", q.full)
	}
	return all, timedOut
}

// kafkaGroupCommandFor returns the command that shows a Kafka group.
func kafkaGroupCommandFor(g *control.KafkaGroup, name string) string {
	return fmt.Sprintf("`margay kafka-group info %s --namespace %s/%s`", name, g.Tenant, g.Namespace)
}

// mentionKafkaGroups names a log's Kafka groups on standard error, because scripts read the output of
// `group list` as native groups. It reports whether there may be any.
func (a *app) mentionKafkaGroups(ctx context.Context, q *queued) bool {
	all, timedOut := a.kafkaGroupsOf(ctx, q)
	if len(all) == 0 {
		return timedOut
	}
	var names []string
	for i := range all {
		names = append(names, fmt.Sprintf("%s (lag %s)", human.Printable(all[i].Name), human.KafkaLag(&all[i])))
	}
	a.Warn("Kafka groups consume %s: %s; see %s", q.full, human.FirstFew(names), kafkaGroupCommandFor(&all[0], "GROUP"))
	return true
}

// kafkaGroupAdvice returns what to do instead if group is a Kafka group of the log, or else "".
func (a *app) kafkaGroupAdvice(ctx context.Context, q *queued, group string) string {
	all, _ := a.kafkaGroupsOf(ctx, q)
	for _, g := range all {
		if g.Name == group {
			return fmt.Sprintf("it is a Kafka group, with a lag of %s: see %s", human.KafkaLag(&g), kafkaGroupCommandFor(&g, human.Printable(group)))
		}
	}
	return ""
}
