// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// SearchInput selects a page of results by the name of their log.
type SearchInput struct {
	PageInput
	Search string `query:"search" maxLength:"400" doc:"Text that the log's full name must contain, in any case"`
	Log    string `query:"log" maxLength:"400" doc:"The log's exact full name"`
}

type findLogsInput struct {
	SearchInput
	PrefixInput
	Preset  string `query:"preset" enum:"stream,cache,queue" doc:"Return only logs of this kind"`
	Renamed bool   `query:"renamed" doc:"Return only logs that have a kafka_name"`
	Usage   bool   `query:"usage" doc:"Have the brokers measure each log's size and traffic"`
	Sort    string `query:"sort" enum:"name,bytes,records,keys,depth,rate,unmatched,dropped" default:"name" doc:"Any order but name puts the largest first, and implies usage. Rate is records in"`
	History int    `query:"history" minimum:"0" maximum:"60" doc:"Add so many minutes of each log's history. It implies usage, and a page then has at most 100"`
}

type trafficInput struct {
	Minutes int `query:"minutes" minimum:"1" maximum:"60" default:"5" doc:"Length of the history"`

	Node string `query:"node" maxLength:"400" doc:"Return the points of this broker, instead of the sums"`
}

func (a *API) registerOverview(o *coordinator.Coordinator) {
	serve(a, route{
		id: "get-caller", method: http.MethodGet, path: "/v1/caller", tag: "credentials", needs: anyToken(),
		summary: "Describe the holder of the token",
	}, describeCaller)
	serve(a, route{
		id: "find-logs", method: http.MethodGet, path: "/v1/logs", tag: "cluster", needs: anyToken(),
		summary: "Search the logs of all namespaces. Returns those on which the token has a grant.",
	}, a.findLogs)
	a.registerUsage()
	serve(a, route{
		id: "find-shards", method: http.MethodGet, path: "/v1/shards", tag: "cluster", needs: orBackup(nil),
		summary: "Search the shards of all logs. Those in the worst state come first.",
	}, a.findShards)
	serve(a, route{
		id: "get-traffic", method: http.MethodGet, path: "/v1/traffic", tag: "cluster",
		summary: "Get recent throughput and publish latency. Rates are per second and latencies in seconds.",
	}, func(ctx context.Context, in *trafficInput) (*payload[control.Traffic], error) {
		return respond(o.Traffic(ctx, in.Node, time.Duration(in.Minutes)*time.Minute), nil)
	})
}

func describeCaller(ctx context.Context, _ *struct{}) (*payload[control.Caller], error) {
	c := claimsOf(ctx)
	out := control.Caller{
		Name: cmp.Or(c.Name, c.Subject), Tenant: c.Tenant, Operator: c.Operator(), Grants: []string{},
		Admin: permission{admin: true}.check(c, c.Tenant, "", "") == nil,
	}
	for _, g := range c.Grants {
		out.Grants = append(out.Grants, token.FormatGrant(g))
	}
	return respond(out, nil)
}

func (a *API) findShards(ctx context.Context, in *SearchInput) (*payload[control.Matches[control.ShardDocument]], error) {
	q := catalog.Query{Class: catalog.WithSystem, Log: control.StoredName(in.Log)}
	if s := a.standingsFor(q, in.PageInput); s != nil && in.Search == "" {
		window, err := in.window()
		if err != nil {
			return nil, err
		}
		shards, total := a.cfg.Cluster.PageOfShards(ctx, s.unwell, window)
		return respond(matches(shards, window, total), nil)
	}
	q.Match = func(log string) bool { return a.nameContains(log, in.Search) }
	page, _, err := a.rankedShards.page(ctx, [2]string{in.Log, in.Search}, in.PageInput, nil, func() ([]control.ShardDocument, struct{}) {
		return a.cfg.Cluster.FindShards(ctx, q), struct{}{}
	})
	return respond(page, err)
}

// logsQuery selects the logs of a search, among those on which the token has a grant.
func (a *API) logsQuery(claims *token.Claims, in *findLogsInput) catalog.Query {
	granted := func(log string) bool {
		return slices.ContainsFunc(logActions(), func(action token.Action) bool { return claims.Allows(action, log) })
	}
	q := a.query(claims, logFilter{prefix: in.Prefix, log: in.Log, search: in.Search, granted: granted})
	q.Class = catalog.Class(in.Preset)
	switch {
	case in.Renamed && in.Preset == "":
		q.Class = catalog.Renamed
	case in.Renamed: // a query has one class
		others := q
		q.Match = func(log string) bool { return a.kafkaNameOf(log) != "" && others.Accepts(log) }
	}
	return q
}

// pageOfLogs describes, and perhaps measures, a page of logs.
func (a *API) pageOfLogs(ctx context.Context, in *findLogsInput) (control.Matches[control.LogSummary], error) {
	q, paging := a.logsQuery(claimsOf(ctx), in), historyPage(in.PageInput, in.History)
	if in.Sort == "name" {
		return a.pageByName(ctx, q, paging, in.Usage || in.History > 0)
	}
	window, err := paging.window()
	if err != nil {
		return control.Matches[control.LogSummary]{}, err
	}
	if s := a.standingsFor(q, in.PageInput); s != nil {
		window.First = s.largest(in.Sort, claimsOf(ctx))
		logs, total := a.rankLogs(ctx, q, window, in.Sort)
		return matches(logs, window, total), nil
	}
	query := *in
	query.PageInput = PageInput{}
	page, _, err := a.rankedLogs.page(ctx, query, paging, nil, func() ([]control.LogSummary, struct{}) {
		logs, _ := a.rankLogs(ctx, q, catalog.Window{}, in.Sort)
		return logs, struct{}{}
	})
	return page, err
}

// pageByName returns a page of logs in order of name, and examines no others. The next cursor is the
// full name of its last log. With an index, each deletion before it would make the next page omit a log.
func (a *API) pageByName(
	ctx context.Context, q catalog.Query, in PageInput, measure bool,
) (control.Matches[control.LogSummary], error) {
	rest, start := q, in
	if strings.Count(in.Cursor, "/") == 2 {
		rest.After, start.Cursor = in.Cursor, ""
	}
	window, err := start.window()
	if err != nil {
		return control.Matches[control.LogSummary]{}, err
	}
	find := a.cfg.Cluster.FindLogs
	if measure {
		find = a.measureLogs
	}
	logs, remaining := find(ctx, rest, window)
	page := matches(logs, window, remaining)
	if rest.After != "" {
		page.Total = a.cfg.Cluster.CountLogs(q)
	}
	switch {
	case page.Next == "": // the last page
	case len(logs) == 0: // its logs were deleted during the request, so the next page starts where it did
		page.Next = cmp.Or(in.Cursor, "0")
	default:
		page.Next = logs[len(logs)-1].Log
	}
	return page, nil
}

// rankLogs is like [API.measureLogs], and sorts the window by a figure, largest first.
func (a *API) rankLogs(ctx context.Context, q catalog.Query, w catalog.Window, figure string) (logs []control.LogSummary, total int) {
	logs, total = a.measureLogs(ctx, q, w)
	slices.SortStableFunc(logs, func(a, b control.LogSummary) int {
		return cmp.Compare(b.Usage.Figure(figure), a.Usage.Figure(figure))
	})
	return logs, total
}

func (a *API) findLogs(ctx context.Context, in *findLogsInput) (*payload[control.Matches[control.LogSummary]], error) {
	claims := claimsOf(ctx)
	page, err := a.pageOfLogs(ctx, in)
	for i := range page.Items {
		l := &page.Items[i]
		l.KafkaName = a.kafkaNameOf(l.Log)
		l.Actions = actionsOn(claims, l.Log)
		l.Patterns, _ = claims.KeyLimits(token.Subscribe, l.Log)
		if in.History > 0 && l.Usage != nil { // a token that may not see the usage has none
			l.History = a.history.OfLog(l.Log, time.Duration(in.History)*time.Minute)
		}
	}
	return respond(page, err)
}

func logActions() []token.Action {
	return []token.Action{token.Publish, token.Subscribe, token.Consume, token.Read, token.Write, token.Manage}
}

func actionsOn(claims *token.Claims, log string) (granted []token.Action) {
	for _, a := range logActions() {
		if claims.Allows(a, log) {
			granted = append(granted, a)
		}
	}
	return granted
}
