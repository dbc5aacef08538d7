// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/history"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// sample lets the nodes take one sample of the history.
func sample(nodes ...*crowdedNode) {
	next := time.Now().Truncate(history.Step).Add(history.Step)
	ctx, cancel := context.WithDeadline(context.Background(), next.Add(history.Step/2))
	defer cancel()
	var sampling sync.WaitGroup
	for _, n := range nodes {
		sampling.Go(func() { n.RecordHistory(ctx) })
	}
	sampling.Wait()
}

// sampledPages are requests whose cost must not depend on the number of logs, if there are many.
func sampledPages() []string {
	return []string{
		"/v1/logs?sort=bytes", "/v1/logs?sort=rate&preset=stream&prefix=acme/prod/", "/v1/logs?sort=keys&cursor=100",
		"/v1/consumers", "/v1/consumers?sort=stuck&limit=5&history=60", "/v1/shards", "/v1/shards?cursor=100",
		"/v1/moves", "/v1/nodes", "/v1/orphans",
	}
}

func TestSampledPageCostsNoMoreWithTenTimesTheLogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		few, many := newCrowdedNode(t, catalog.ManyLogs), newCrowdedNode(t, 10*catalog.ManyLogs)
		sample(few, many)
		for _, path := range sampledPages() {
			cost := func(n *crowdedNode) (allocations float64, shards int) {
				n.examined = 0
				n.get(n.operator, path) // no earlier request may be needed to make it cheap
				shards = n.examined
				return testing.AllocsPerRun(1, func() { n.get(n.operator, path) }), shards
			}
			allocations, shards := cost(few)
			a, s := cost(many)
			t.Logf("%s: %v and %v allocations, %d and %d examined shards", path, allocations, a, shards, s)
			if a > 2*allocations || s > shards {
				t.Errorf("%s costs more with more logs", path)
			}
		}
	})
}

func pageAt[Page any](n *crowdedNode, bearer, path string) (page Page) {
	if err := json.Unmarshal(n.get(bearer, path), &page); err != nil {
		n.tb.Fatal(err)
	}
	return page
}

// allItems reads every page of a listing, and returns its items as JSON.
func (n *crowdedNode) allItems(bearer, path string, limit int) (items []string) {
	for cursor := "0"; cursor != ""; {
		page := pageAt[control.Matches[map[string]any]](n, bearer, path+"&limit="+strconv.Itoa(limit)+"&cursor="+cursor)
		for _, item := range page.Items {
			items = append(items, fmt.Sprint(page.Total, string(value(json.Marshal(item)))))
		}
		cursor = page.Next
	}
	return items
}

func TestShortPagesAgreeWithLongOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCrowdedNode(t, catalog.ManyLogs+150, "acme/test/a", "other/prod/a")
		n.extra = map[string]int64{"acme/test/a": 5, "other/prod/a": 9, "acme/prod/s00700": 7, "acme/prod/z-queue3": 3}
		n.closed = "acme/prod/s00900"
		sample(n)
		// It may publish to all logs, and see the usage of only one.
		publisher := value(n.IssueToken("test", "acme", []token.Grant{
			{Actions: []token.Action{token.Publish}, Resource: "acme/*/*"},
			{Actions: []token.Action{token.Consume}, Resource: "acme/test/a"},
		}, time.Hour))
		paths := []string{
			"/v1/logs?sort=bytes", "/v1/logs?sort=depth", "/v1/logs?sort=bytes&preset=stream&prefix=acme/", "/v1/logs?sort=bytes&search=s0",
			"/v1/consumers?sort=lag", "/v1/consumers?sort=name&prefix=acme/prod/", "/v1/consumers?search=s007", "/v1/consumers?kind=subscription",
		}
		for who, bearer := range map[string]string{"operator": n.operator, "tenant": n.tokenWith("acme/*/*"), "publisher": publisher} {
			for _, path := range paths {
				if short, long := n.allItems(bearer, path, 100), n.allItems(bearer, path, 1000); !slices.Equal(short, long) {
					t.Errorf("%s, %s: short pages have %d items, long ones %d, and they differ", who, path, len(short), len(long))
				}
			}
		}
		short, long := n.allItems(n.operator, "/v1/shards?", 100), n.allItems(n.operator, "/v1/shards?", 1000)
		if !slices.Equal(short, long) {
			t.Errorf("short pages of shards begin with %s, and long ones with %s", short[0], long[0])
		}
		totals := pageAt[control.ConsumerPage](n, n.tokenWith("acme/*/*"), "/v1/consumers").Totals
		if totals.Lag != 15 || totals.Exact {
			t.Errorf("the tenant's totals are %+v, want an inexact lag of 15", totals)
		}
	})
}

func TestPagesByNameListEachConsumerOnceWhileOthersAreDeleted(t *testing.T) {
	for _, streams := range []int{catalog.ManyLogs / 4, catalog.ManyLogs + 20} { // measured, and then sampled
		synctest.Test(t, func(t *testing.T) {
			n := newCrowdedNode(t, streams)
			var want, got []string
			for _, l := range n.logs {
				want = append(want, l.Name)
			}
			for cursor := "0"; cursor != "" && len(got) <= len(want); {
				sample(n) // it also outlasts the ranking of the previous page
				page := pageAt[control.ConsumerPage](n, n.operator, "/v1/consumers?sort=name&limit=100&cursor="+cursor)
				for _, c := range page.Items {
					got = append(got, c.Log)
				}
				cursor = page.Next
				n.deleteLog(got[len(got)-1])
			}
			if !slices.Equal(got, want) {
				t.Errorf("the pages have %d of %d consumers, or others", len(got), len(want))
			}
		})
	}
}

func TestProcessorsAmongManyCachesAreFoundWithoutWakingTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		caches := []string{"other/prod/cache"}
		for i := range catalog.ManyLogs + 1 {
			caches = append(caches, fmt.Sprintf("acme/prod/cache%04d", i))
		}
		n := newCrowdedNode(t, 1, caches...)
		n.processors = map[string]*brokerapi.ProcessorUsage{
			"acme/prod/cache0007": {Name: "billing", Members: 2},
			"other/prod/cache":    {Name: "foreign"},
			"acme/prod/s00000":    {Name: "in-a-stream"},
		}
		sample(n)
		n.processors["acme/prod/cache0007"].Blocked = []uint32{10, 2}
		n.processors["acme/prod/cache0900"] = &brokerapi.ProcessorUsage{Name: "new"}
		list := func(query string) (found string) {
			for _, p := range pageAt[control.ProcessorPage](n, n.tokenWith("acme/*/*"), "/v1/processors?"+query).Items {
				found += fmt.Sprintf("%s %d %v; ", p.Name, p.Members, p.Blocked)
			}
			return found
		}
		n.examined = 0
		if got, want := list("limit=25"), "billing 2 [2 10]; "; got != want || n.examined > 2 { // its health and its usage
			t.Errorf("a short page has %q after examining %d shards, want %q", got, n.examined, want)
		}
		if got, want := list("limit=1000"), "billing 2 [2 10]; new 0 []; "; got != want {
			t.Errorf("a long page has %q, want %q", got, want)
		}
	})
}

func TestSampledPageShowsPresentFigures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const first, second, unnoticed = "acme/prod/s00500", "acme/prod/s00600", "acme/prod/s00700"
		n := newCrowdedNode(t, catalog.ManyLogs)
		n.extra, n.closed = map[string]int64{first: 2, second: 1}, first
		sample(n)
		n.extra, n.closed = map[string]int64{first: 3, second: 4, unnoticed: 5}, ""
		check := func(limit, want string) {
			t.Helper()
			l := n.findLogs(n.operator, "sort=bytes&limit="+limit).Items[0]
			c := pageAt[control.ConsumerPage](n, n.operator, "/v1/consumers?limit="+limit).Items[0]
			if l.Log != want || *l.Usage.Bytes != n.extra[want] || c.Log != want || c.Lag != n.extra[want] {
				t.Errorf("limit %s: %s leads with %d bytes, and %s with a lag of %d; want %s", limit, l.Log, *l.Usage.Bytes, c.Log, c.Lag, want)
			}
		}
		check("2", second)
		check("1000", unnoticed)
		shard := pageAt[control.Matches[control.ShardDocument]](n, n.operator, "/v1/shards?limit=1").Items[0]
		if shard.Log != first || shard.State != control.ShardOnline {
			t.Errorf("the first shard is %+v", shard)
		}
		sample(n)
		check("2", unnoticed)
	})
}

func TestOnlyAHealthyNodeWithManyLogsReusesItsReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		few, many := newCrowdedNode(t, 3), newCrowdedNode(t, catalog.ManyLogs)
		check := func(n *crowdedNode, when string, wantCurrent bool) {
			t.Helper()
			n.examined = 0
			n.get(n.operator, "/v1/orphans")
			if current := n.examined > 0; current != wantCurrent {
				t.Errorf("%s, the node examined %d shards", when, n.examined)
			}
		}
		sample(few, many)
		check(few, "with few logs", true)
		check(many, "after a sample", false)
		many.verdict = control.Degraded
		time.Sleep(time.Minute)
		check(many, "a minute later", true)
		check(many, "with a fault", true)
	})
}
