// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// Overview describes all logs and brokers at once, for dashboards.
type Overview interface {
	Traffic(ctx context.Context, span time.Duration) control.Traffic
	AllShards(ctx context.Context) []control.ShardDocument
	FindLogs(ctx context.Context, match func(name, preset string) bool) []control.LogSummary
	// BrokerTraffic is like Traffic, for one broker.
	BrokerTraffic(ctx context.Context, node string, span time.Duration) control.Traffic
}

// SearchInput selects a page of results by the name of their log.
type SearchInput struct {
	PageInput
	Search string `query:"search" maxLength:"400" doc:"Text that the log's full name must contain, in any case"`
	Log    string `query:"log" maxLength:"400" doc:"The log's exact full name"`
}

func (a *API) searchMatches(in *SearchInput, log string) bool {
	return (in.Log == "" || control.StoredName(in.Log) == log) && a.nameContains(log, in.Search)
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

func (a *API) registerOverview(o Overview) {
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
	}, func(ctx context.Context, in *SearchInput) (*payload[control.Matches[control.ShardDocument]], error) {
		found := slices.DeleteFunc(o.AllShards(ctx), func(s control.ShardDocument) bool { return !a.searchMatches(in, s.Log) })
		return respond(pageOf(found, in.PageInput))
	})
	serve(a, route{
		id: "get-traffic", method: http.MethodGet, path: "/v1/traffic", tag: "cluster",
		summary: "Get recent throughput and publish latency. Rates are per second and latencies in seconds.",
	}, func(ctx context.Context, in *trafficInput) (*payload[control.Traffic], error) {
		span := time.Duration(in.Minutes) * time.Minute
		if in.Node == "" {
			return respond(o.Traffic(ctx, span), nil)
		}
		return respond(o.BrokerTraffic(ctx, in.Node, span), nil)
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

func (a *API) findLogs(ctx context.Context, in *findLogsInput) (*payload[control.Matches[control.LogSummary]], error) {
	claims := claimsOf(ctx)
	match := func(name, preset string) bool {
		if in.Renamed && a.kafkaNameOf(name) == "" || in.Preset != "" && in.Preset != preset {
			return false
		}
		return a.nameStartsWith(name, in.Prefix) && a.searchMatches(&in.SearchInput, name) && len(actionsOn(claims, name)) > 0
	}
	var found []control.LogSummary
	var err error
	if !in.Usage && in.Sort == "name" && in.History == 0 {
		found = a.cfg.Cluster.FindLogs(ctx, match)
	} else if found, err = a.measureLogs(ctx, match, in.Sort); err != nil {
		return nil, err
	}
	page, err := pageOf(found, historyPage(in.PageInput, in.History))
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

func actionsOn(claims *token.Claims, log string) (granted []token.Action) {
	for _, a := range []token.Action{token.Publish, token.Subscribe, token.Consume, token.Read, token.Write, token.Manage} {
		if claims.Allows(a, log) {
			granted = append(granted, a)
		}
	}
	return granted
}

// pageOf returns one page of results. The cursor is an index, because their order can change.
func pageOf[T any](all []T, in PageInput) (control.Matches[T], error) {
	page := control.Matches[T]{Total: len(all)}
	start, err := strconv.Atoi(cmp.Or(in.Cursor, "0"))
	if err != nil || start < 0 {
		return page, code.New(code.BadRequest, "invalid cursor: use the next field of the previous page")
	}
	rest := all[min(start, len(all)):]
	if len(rest) > in.Limit {
		rest, page.Next = rest[:in.Limit], strconv.Itoa(start+in.Limit)
	}
	page.Items = append([]T{}, rest...)
	return page, nil
}
