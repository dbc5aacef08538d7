// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/history"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// shortPage is the largest page that may use the standings. The Go client and the CLI read whole
// listings in larger pages, so their results are always current.
const shortPage = 100

// standings is the latest sample of many logs, sorted in every order. It decides which results a short
// page has, so that a dashboard's requests do not wake every shard. Those results are then measured
// again. It never changes.
type standings struct {
	logs       map[string][]string               // for each figure, the logs that have it, largest first
	consumers  map[string][]*control.ConsumerLag // all consumers, in each order
	totals     *control.ConsumerTotals
	incomplete []string                // logs that may have further consumers, in order
	unwell     []control.ShardDocument // shards that are not online, the worst first

	processorStates []string // caches that have a processor, in order
}

// newStandings sorts a survey, whose sample must be in the history already. It returns nil for nil.
func (a *API) newStandings(survey *catalog.Survey, sample *history.Sample) *standings {
	if survey == nil {
		return nil
	}
	s := &standings{
		logs: map[string][]string{}, consumers: map[string][]*control.ConsumerLag{},
		incomplete: survey.Incomplete, unwell: survey.Unwell, processorStates: survey.ProcessorStates,
	}
	for _, figure := range []string{"bytes", "records", "keys", "depth", "rate", "unmatched", "dropped"} {
		s.logs[figure] = largestFirst(survey.Logs, figure)
	}
	if !sample.KafkaComplete { // any log may have a Kafka group
		s.incomplete = nil
		for i := range survey.Logs {
			s.incomplete = append(s.incomplete, survey.Logs[i].Log)
		}
	}
	rows := survey.Consumers
	for i := range sample.Kafka {
		rows = append(rows, lagByLog(&sample.Kafka[i])...)
	}
	all := a.markStuck(rows)
	for _, order := range []string{"lag", "name", "dead", "stuck"} {
		s.consumers[order] = slices.SortedFunc(slices.Values(all), consumerOrder(order))
	}
	s.totals = totalsOf(all, false) // not exact, because a consumer may have been created since
	return s
}

// largestFirst returns the names of the logs that have a figure. Equal ones keep their order.
func largestFirst(logs []control.LogSummary, figure string) (names []string) {
	type entry struct {
		index int
		value float64
	}
	var entries []entry
	for i := range logs {
		if value := logs[i].Usage.Figure(figure); value >= 0 {
			entries = append(entries, entry{i, value})
		}
	}
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Or(cmp.Compare(b.value, a.value), a.index-b.index) })
	for _, e := range entries {
		names = append(names, logs[e.index].Log)
	}
	return names
}

// standingsFor returns the standings if a page of a search is to use them, and otherwise nil.
func (a *API) standingsFor(q catalog.Query, in PageInput) *standings {
	s := a.standings.Load()
	if s == nil || in.Limit > shortPage || a.cfg.Cluster.CountLogs(q) <= catalog.ManyLogs {
		return nil
	}
	return s
}

// largest iterates over the logs by a figure. It skips those whose usage the token may not see,
// because their positions would reveal it.
func (s *standings) largest(figure string, claims *token.Claims) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, log := range s.logs[figure] {
			if maySeeUsage(claims, log) && !yield(log) {
				return
			}
		}
	}
}

// sampledConsumers returns a page of the consumers that the standings have, with their present figures.
func (a *API) sampledConsumers(
	ctx context.Context, s *standings, in *findConsumersInput, paging PageInput,
) (control.Matches[control.ConsumerLag], consumerSummary, error) {
	all, summary := a.searchStandings(claimsOf(ctx), s, in)
	var key func(*control.ConsumerLag) string
	if keyOf := consumerKey(in.Sort); keyOf != nil {
		key = func(c *control.ConsumerLag) string { return keyOf(*c) }
	}
	sampled, err := pageOf(all, paging, key)
	if err != nil {
		return control.Matches[control.ConsumerLag]{}, consumerSummary{}, err
	}
	found := []control.ConsumerLag{}
	if listed := sampled.Items; len(listed) > 0 {
		measured, _ := a.rankConsumers(ctx, in, listed)
		// The logs of the page also have consumers that belong on other pages.
		found = slices.DeleteFunc(measured, func(c control.ConsumerLag) bool {
			return !slices.ContainsFunc(listed, func(l *control.ConsumerLag) bool {
				return l.Log == c.Log && l.Name == c.Name && l.Kind == c.Kind
			})
		})
	}
	return control.Matches[control.ConsumerLag]{Items: found, Total: sampled.Total, Next: sampled.Next}, summary, nil
}

// searchStandings returns the sampled consumers that a search selects, in its order.
func (a *API) searchStandings(claims *token.Claims, s *standings, in *findConsumersInput) ([]*control.ConsumerLag, consumerSummary) {
	hasFilter := in.Prefix != "" || in.Search != "" || in.Name != "" || in.Kind != ""
	if !hasFilter && maySeeAllConsumers(claims) {
		return s.consumers[in.Sort], newConsumerSummary(s.incomplete, s.totals)
	}
	var selected []*control.ConsumerLag
	for _, c := range s.consumers[in.Sort] {
		if a.nameStartsWith(c.Log, in.Prefix) && a.selectsConsumer(claims, in, c) {
			selected = append(selected, c)
		}
	}
	var incomplete []string
	for _, log := range s.incomplete {
		if a.nameStartsWith(log, in.Prefix) && maySeeConsumers(claims, log, in.Kind) {
			incomplete = append(incomplete, log)
		}
	}
	return selected, newConsumerSummary(incomplete, totalsOf(selected, false))
}

func maySeeAllConsumers(claims *token.Claims) bool {
	const everyLog = "*/*/*"
	return maySeeConsumers(claims, everyLog, control.ConsumerGroup) && maySeeConsumers(claims, everyLog, control.ConsumerSubscription)
}
