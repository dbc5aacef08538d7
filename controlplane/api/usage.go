// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// maxIncomplete bounds the logs that a page of consumers names as incomplete.
const maxIncomplete = 100

// PrefixInput selects logs by the start of their full names.
type PrefixInput struct {
	Prefix string `query:"prefix" maxLength:"400" doc:"Start of the log's full name, such as acme/prod/"`
}

type findConsumersInput struct {
	PageInput
	PrefixInput
	Search string `query:"search" maxLength:"400" doc:"Text that the consumer's name or the log's full name must contain, in any case"`
	Log    string `query:"log" maxLength:"400" doc:"The log's exact full name"`
	Kind   string `query:"kind" enum:"group,subscription,kafka,processor" doc:"Return only consumers of this kind"`
	Sort   string `query:"sort" enum:"lag,name,dead,stuck" default:"lag" doc:"By lag or dead letters, largest first; by log and name; or the stuck first, latest first"`
	Name   string `query:"name" maxLength:"1000" doc:"The consumer's exact name"`

	History int `query:"history" minimum:"0" maximum:"60" doc:"Add so many minutes of each consumer's history. A page then has at most 100"`
}

func (a *API) registerUsage() {
	m := a.cfg.Cluster
	serve(a, route{
		id: "find-consumers", method: http.MethodGet, path: "/v1/consumers", tag: "usage", needs: anyToken(),
		summary: "Measure the lag of groups, durable subscriptions and processors. " +
			"Groups need the consume or manage grant on their log, and the others subscribe or manage.",
	}, func(ctx context.Context, in *findConsumersInput) (*payload[control.ConsumerPage], error) {
		return respond(a.findConsumers(ctx, in))
	})
	a.registerProcessorList()
	if a.cfg.Tenancy == nil {
		return
	}
	for kind, parent := range map[string]string{"tenant": tenantPath, "log": namespacePath + "/logs/{name}"} {
		serve(a, route{
			id: "get-" + kind + "-quota-usage", method: http.MethodGet, path: parent + "/quota/usage", tag: "usage", needs: onTenant(),
			summary: "Measure what a " + kind + " uses of each limit. It need not have a quota.",
		}, func(ctx context.Context, _ *struct{}) (*payload[control.QuotaUsage], error) {
			param := of(ctx).param
			target := catalog.Name{Tenant: param("tenant"), Namespace: param("namespace"), Name: param("name")}
			quota, err := a.cfg.Tenancy.Quota(ctx, target)
			if err != nil {
				return nil, err
			}
			usage := m.MeasureQuota(ctx, target)
			usage.Limits = quota.Quota
			return respond(usage, nil)
		})
	}
}

// allowsWholeLog reports whether one of the actions is granted without a limit to some keys.
func allowsWholeLog(claims *token.Claims, log string, actions ...token.Action) bool {
	return slices.ContainsFunc(actions, func(a token.Action) bool { return claims.AllowsKey(a, log, nil) })
}

func maySeeUsage(claims *token.Claims, log string) bool {
	return allowsWholeLog(claims, log, token.Subscribe, token.Consume, token.Read, token.Manage)
}

// measureLogs returns a window of the selected logs with the usage that the token may see, and counts them all.
func (a *API) measureLogs(ctx context.Context, q catalog.Query, w catalog.Window) (logs []control.LogSummary, total int) {
	claims := claimsOf(ctx)
	logs, total = a.cfg.Cluster.MeasureLogs(ctx, q, w)
	for i := range logs {
		if !maySeeUsage(claims, logs[i].Log) {
			logs[i].Usage = nil // before any sorting, which would reveal it
		}
		if u := logs[i].Usage; u != nil {
			hideConsumers(claims, logs[i].Log, u.Conditions)
		}
	}
	return logs, total
}

// hideConsumers replaces each reason that may name or count consumers which the token may not see. The status
// has the same reasons, but is only for operators.
func hideConsumers(claims *token.Claims, log string, conditions []control.LogCondition) {
	for i := range conditions {
		var kind, reason string
		switch conditions[i].Name {
		case control.ConditionQueueFull:
			kind, reason = control.ConsumerGroup, "the queue is full: it has reached max_bytes"
		case control.ConditionLimitReached:
			kind, reason = control.ConsumerGroup, "a request has just been refused, because a count is at its limit"
		case control.ConditionRecordsLost:
			kind, reason = control.ConsumerSubscription, "retention or a trim has passed the cursor of a durable subscription"
		default:
			continue
		}
		if !maySeeConsumers(claims, log, kind) {
			conditions[i].Reason = reason + "; a key with the manage grant sees the details"
		}
	}
}

// maySeeConsumers reports whether the token may see a log's consumers of a kind, or of some kind if
// that is empty.
func maySeeConsumers(claims *token.Claims, log, kind string) bool {
	switch kind {
	case "":
		return allowsWholeLog(claims, log, token.Subscribe, token.Consume, token.Manage)
	case control.ConsumerGroup:
		return allowsWholeLog(claims, log, token.Consume, token.Manage)
	}
	return allowsWholeLog(claims, log, token.Subscribe, token.Manage)
}

// consumerSummary is the part of a page of consumers that describes all pages.
type consumerSummary struct {
	incomplete []string
	totals     *control.ConsumerTotals
}

func newConsumerSummary(incomplete []string, totals *control.ConsumerTotals) consumerSummary {
	return consumerSummary{incomplete: append([]string{}, incomplete[:min(len(incomplete), maxIncomplete)]...), totals: totals}
}

func (a *API) findConsumers(ctx context.Context, in *findConsumersInput) (control.ConsumerPage, error) {
	page, summary, err := a.pageOfConsumers(ctx, in)
	a.markBlocked(ctx, page.Items, in.PageInput)
	for i := range page.Items {
		c := &page.Items[i]
		c.KafkaName = a.kafkaNameOf(c.Log)
		if in.History > 0 {
			c.History = a.history.OfConsumer(c, time.Duration(in.History)*time.Minute)
		}
	}
	return control.ConsumerPage{Matches: page, Incomplete: summary.incomplete, Totals: summary.totals}, err
}

func (a *API) pageOfConsumers(ctx context.Context, in *findConsumersInput) (control.Matches[control.ConsumerLag], consumerSummary, error) {
	paging := historyPage(in.PageInput, in.History)
	if s := a.standingsFor(a.consumersQuery(claimsOf(ctx), in, in.Kind), in.PageInput); s != nil {
		return a.sampledConsumers(ctx, s, in, paging)
	}
	query := *in
	query.PageInput = PageInput{}
	return a.rankedConsumers.page(ctx, query, paging, consumerKey(in.Sort), func() ([]control.ConsumerLag, consumerSummary) {
		return a.rankConsumers(ctx, in, nil)
	})
}

// consumersQuery selects the logs of a search on which the token may see a kind of consumers.
func (a *API) consumersQuery(claims *token.Claims, in *findConsumersInput, kind string) catalog.Query {
	granted := func(log string) bool { return maySeeConsumers(claims, log, kind) }
	return a.query(claims, logFilter{prefix: in.Prefix, log: in.Log, granted: granted})
}

// rankConsumers measures the consumers that a search selects, and sorts them. If only is not nil, it
// examines no logs but those of these consumers.
func (a *API) rankConsumers(ctx context.Context, in *findConsumersInput, only []*control.ConsumerLag) ([]control.ConsumerLag, consumerSummary) {
	claims := claimsOf(ctx)
	matching := func(kind string) catalog.Query {
		q := a.consumersQuery(claims, in, kind)
		if only != nil {
			q.Among = logsOf(only, kind == control.ConsumerKafka)
		}
		return q
	}
	var all, kafka []control.ConsumerLag
	var incomplete, kafkaIncomplete []string
	var asking sync.WaitGroup // both may wait for a broker, and the caller's timeout allows only one wait
	if in.Kind == "" || in.Kind == control.ConsumerKafka {
		asking.Go(func() { kafka, kafkaIncomplete = a.kafka.consumers(ctx, matching(control.ConsumerKafka)) })
	}
	if in.Kind != control.ConsumerKafka {
		all, incomplete = a.cfg.Cluster.MeasureConsumers(ctx, matching(in.Kind))
	}
	asking.Wait()
	all, incomplete = append(all, kafka...), append(incomplete, kafkaIncomplete...)
	slices.Sort(incomplete)
	incomplete = slices.Compact(incomplete)
	all = slices.DeleteFunc(all, func(c control.ConsumerLag) bool { return !a.selectsConsumer(claims, in, &c) })
	marked := a.markStuck(all)
	slices.SortFunc(marked, consumerOrder(in.Sort))
	sorted := make([]control.ConsumerLag, len(marked))
	for i, c := range marked {
		sorted[i] = *c
	}
	return sorted, newConsumerSummary(incomplete, totalsOf(marked, len(incomplete) == 0))
}

// logsOf returns the logs of either the Kafka groups or the other consumers, for [catalog.Query.Among].
func logsOf(consumers []*control.ConsumerLag, kafka bool) []string {
	logs := []string{} // nil would select all
	for _, c := range consumers {
		if (c.Kind == control.ConsumerKafka) == kafka {
			logs = append(logs, c.Log)
		}
	}
	slices.Sort(logs)
	return slices.Compact(logs)
}

// selectsConsumer reports whether a search finds a consumer of one of its logs.
func (a *API) selectsConsumer(claims *token.Claims, in *findConsumersInput, c *control.ConsumerLag) bool {
	switch {
	case in.Name != "" && in.Name != c.Name:
		return false
	case in.Kind != "" && in.Kind != c.Kind:
		return false
	case !maySeeConsumers(claims, c.Log, c.Kind):
		return false
	}
	return a.nameContains(c.Log, in.Search) || strings.Contains(strings.ToLower(c.Name), strings.ToLower(in.Search))
}

// markStuck sets each consumer's Stuck, and returns pointers to them, which are cheaper to sort.
func (a *API) markStuck(all []control.ConsumerLag) []*control.ConsumerLag {
	marked := make([]*control.ConsumerLag, len(all))
	for i := range all {
		all[i].Stuck = a.history.Stuck(&all[i])
		marked[i] = &all[i]
	}
	return marked
}

func consumerOrder(order string) func(a, b *control.ConsumerLag) int {
	return func(a, b *control.ConsumerLag) int {
		first := 0
		switch order {
		case "lag":
			first = cmp.Compare(b.Lag, a.Lag)
		case "dead":
			first = cmp.Compare(b.Dead, a.Dead)
		case "stuck":
			first = compareStuck(a, b)
		}
		if first != 0 {
			return first
		}
		return cmp.Or(cmp.Compare(a.Log, b.Log), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind))
	}
}

func totalsOf(all []*control.ConsumerLag, complete bool) *control.ConsumerTotals {
	totals := &control.ConsumerTotals{Exact: complete}
	for _, c := range all {
		totals.Lag += c.Lag
		totals.Dead += c.Dead
		if c.Stuck != nil {
			totals.Stuck++
		}
		totals.Exact = totals.Exact && c.State == control.UsageCurrent && !c.LagIsLowerBound && !c.LagIsUpperBound
	}
	return totals
}
