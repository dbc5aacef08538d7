// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// crowdedNode is a single node's control plane with many logs, and a broker that counts its work.
type crowdedNode struct {
	*Server
	tb       testing.TB
	logs     []brokerapi.OrderedLog
	operator string
	examined int   // shards that the broker has looked at
	bytes    int64 // the size that each shard reports

	extra   map[string]int64 // further bytes of some logs, and the lag of their consumers
	closed  string           // a log whose shard is not open
	verdict string

	processors map[string]*brokerapi.ProcessorUsage // by the full name of their cache
	conditions []brokerapi.Condition                // those of every shard
}

// newCrowdedNode creates five queues, the given number of streams, and the further logs, by their full names.
func newCrowdedNode(tb testing.TB, streams int, further ...string) *crowdedNode {
	n := &crowdedNode{tb: tb, verdict: control.Healthy}
	n.Server = value(New(tb.Context(), Config{
		Dir: tb.TempDir(), Node: "n1", Measure: n.measure,
		Status: func() control.Status {
			n.examined += len(n.logs)
			return control.Status{Verdict: n.verdict}
		},
		Stored: func() ([]control.ShardRef, error) {
			n.examined += len(n.logs)
			return nil, nil
		},
		Unwell: func(shards []control.ShardRef) []control.StatusShard {
			n.examined += len(shards)
			return []control.StatusShard{{Log: n.closed, State: "waiting"}}
		},
	}))
	tb.Cleanup(func() { _ = n.Close() })
	for i := range streams {
		further = append(further, fmt.Sprintf("acme/prod/s%05d", i))
	}
	for i := range 5 {
		further = append(further, fmt.Sprintf("acme/prod/z-queue%d", i))
	}
	err := n.store.Transact(tb.Context(), func(tx *store.Tx) error {
		for _, name := range further {
			levels := strings.Split(name, "/")
			l := control.Log{ID: batch.NewLogID(), Tenant: levels[0], Namespace: levels[1], Name: control.StoredName(levels[2])}
			if l.Name != levels[2] {
				l.KafkaName = levels[2]
			}
			if strings.Contains(name, "queue") {
				l.Preset = control.PresetQueue
			}
			if strings.Contains(name, "cache") {
				l.Preset = control.PresetCache
			}
			l.SetDefaults()
			tx.PutLog(store.Log{Log: l})
			tx.Assign(brokerapi.Assignment{Log: l.ID, Leader: "n1"})
			n.logs = append(n.logs, brokerapi.OrderedLog{ID: l.ID, Name: l.FullName(), Shards: 1})
		}
		return nil
	})
	if err != nil {
		tb.Fatal(err)
	}
	n.operator = n.tokenWith(token.AllResources)
	n.get(n.operator, "/v1/logs?usage=true") // the first measurement covers all logs
	return n
}

func (n *crowdedNode) measure(_ context.Context, order brokerapi.MeasureOrder) *brokerapi.Measurements {
	if order.All {
		order.Logs = n.logs
	}
	m := &brokerapi.Measurements{}
	for _, l := range order.Logs {
		extra := n.extra[l.Name]
		readers := []brokerapi.ConsumerUsage{{Name: "g", Kind: control.ConsumerGroup, Lag: extra}}
		m.Shards = append(m.Shards, brokerapi.ShardUsage{
			Shard: control.ShardRef{Log: l.ID}, Bytes: n.bytes + extra, Consumers: readers, Processor: n.processors[l.Name],
			Conditions: n.conditions,
		})
	}
	n.examined += len(m.Shards)
	return m
}

func (n *crowdedNode) tokenWith(resources ...string) string {
	var granted []token.Grant
	for _, r := range resources {
		granted = append(granted, token.Grant{Actions: []token.Action{token.Manage}, Resource: r})
	}
	return value(n.IssueToken("test", "acme", granted, time.Hour))
}

func (n *crowdedNode) get(bearer, path string) []byte {
	r, w := httptest.NewRequest(http.MethodGet, path, nil), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+bearer)
	n.Handler().ServeHTTP(w, r)
	if w.Code != http.StatusOK {
		n.tb.Fatalf("%s: %d %s", path, w.Code, w.Body)
	}
	return w.Body.Bytes()
}

func (n *crowdedNode) findLogs(bearer, query string) (page control.Matches[control.LogSummary]) {
	if err := json.Unmarshal(n.get(bearer, "/v1/logs?"+query), &page); err != nil {
		n.tb.Fatal(err)
	}
	return page
}

// boundedPages are requests whose cost must not depend on the number of logs. One with a cursor and a ranking
// follows its first page.
func boundedPages() []string {
	const namespace = "/v1/tenants/acme/namespaces/prod"
	return []string{
		namespace + "/streams?limit=20", namespace + "/queues", namespace + "/caches", namespace + "/logs/s00001/shards",
		"/v1/logs?limit=20", "/v1/logs?limit=20&cursor=40&usage=true&prefix=acme/prod/", "/v1/logs?renamed=true",
		"/v1/logs?preset=queue&sort=depth", "/v1/logs?usage=true&log=acme/prod/s00001",
		"/v1/consumers?log=acme/prod/s00001", "/v1/shards?log=acme/prod/s00001", "/v1/seeds", "/v1/events",
		"/v1/logs?limit=20&sort=bytes&cursor=20", "/v1/consumers?limit=20&cursor=20", "/v1/shards?limit=20&cursor=20",
	}
}

func (n *crowdedNode) getFirstPage(path string) {
	first, _, _ := strings.Cut(path, "&cursor=20")
	n.get(n.operator, first)
}

func TestPageCostsNoMoreWithTenTimesTheLogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // so that no ranking expires
		few, many := newCrowdedNode(t, 60), newCrowdedNode(t, 600)
		for _, path := range boundedPages() {
			cost := func(n *crowdedNode) (allocations float64, shards int) {
				n.getFirstPage(path)
				n.examined = 0
				allocations = testing.AllocsPerRun(1, func() { n.get(n.operator, path) })
				return allocations, n.examined
			}
			allocations, shards := cost(few)
			if a, s := cost(many); a > 2*allocations || s > shards {
				t.Errorf("%s: %v allocations rise to %v, and %d examined shards to %d", path, allocations, a, shards, s)
			}
		}
	})
}

// BenchmarkPages reports the time of a page with 11,000 logs, relative to that with 1,100. It leaves out the
// broker's time.
func BenchmarkPages(b *testing.B) {
	few, many := newCrowdedNode(b, 1100), newCrowdedNode(b, 11_000)
	sample(few, many)
	unbounded := []string{"/v1/logs?search=s000", "/v1/consumers?kind=group", "/v1/logs?sort=bytes&limit=1000"}
	for _, path := range slices.Concat(boundedPages(), sampledPages(), unbounded) {
		b.Run(strings.ReplaceAll(path, "/", "_"), func(b *testing.B) {
			few.getFirstPage(path)
			many.getFirstPage(path)
			var took [2]time.Duration
			for b.Loop() {
				for i, n := range []*crowdedNode{few, many} {
					began := time.Now()
					n.get(n.operator, path)
					took[i] += time.Since(began)
				}
			}
			b.ReportMetric(took[1].Seconds()/took[0].Seconds(), "times")
		})
	}
}

func TestPagesByNameListEachLogOnceWhileOthersChange(t *testing.T) {
	for _, query := range []string{"limit=3", "limit=3&usage=true", "limit=3&search=prod"} {
		n := newCrowdedNode(t, 6)
		var want, got []string
		for _, l := range n.logs {
			want = append(want, l.Name)
		}
		for cursor, count := "", len(want); len(got) <= len(want); count-- {
			page := n.findLogs(n.operator, query+"&cursor="+cursor)
			if page.Total != count {
				t.Errorf("%s: the page at %q has the total %d, want %d", query, cursor, page.Total, count)
			}
			for _, l := range page.Items {
				got = append(got, l.Log)
			}
			if cursor = page.Next; cursor == "" {
				break
			}
			n.deleteLog(got[len(got)-1])
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", query, got, want)
		}
	}
}

func (n *crowdedNode) deleteLog(name string) {
	levels := strings.Split(name, "/")
	collection := "streams"
	if strings.Contains(name, "queue") {
		collection = "queues"
	}
	path := fmt.Sprintf("/v1/tenants/%s/namespaces/%s/%s/%s", levels[0], levels[1], collection, levels[2])
	r, w := httptest.NewRequest(http.MethodDelete, path, nil), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+n.operator)
	n.Handler().ServeHTTP(w, r)
	if w.Code != http.StatusNoContent {
		n.tb.Fatalf("%s: %d %s", path, w.Code, w.Body)
	}
}

func TestLogSearchAgreesWithTheGrants(t *testing.T) {
	names := []string{
		"acme/prod/Orders", "acme/prod/orders", "acme/prod/orders-eu", "acme/prod2/orders", "acme/test/queue",
		"acme-2/prod/orders", "other/prod/Queue.queue", control.KafkaGroupsLog,
	}
	n := newCrowdedNode(t, 0, names...)
	for i := range 5 {
		names = append(names, fmt.Sprintf("acme/prod/z-queue%d", i))
	}
	slices.SortFunc(names, func(a, b string) int { return strings.Compare(control.StoredName(a), control.StoredName(b)) })
	for _, resources := range [][]string{
		{"*"},
		{"acme/*/*"},
		{"acme/prod/*"},
		{"*/prod/*"},
		{"acme/*/orders"},
		{"acme/prod/orders"},
		{"acme/prod/Ord*"},
		{"acme/prod/*", "acme/prod2/*"},
		{"acme/*/*", "acme-2/*/*"},
		{"acme/prod/orders", "other/*/*"},
	} {
		bearer := n.tokenWith(resources...)
		claims := value(n.issuer.Verify(bearer))
		claims.UseNames(n.store)
		for _, prefix := range []string{"", "ac", "acme/", "acme/prod", "acme/prod/", "acme/prod/orders", "acme/prod/O", "other/", "a/b/c/"} {
			for filter, accepts := range map[string]func(name string) bool{
				"":                           func(string) bool { return true },
				"&preset=queue":              func(name string) bool { return strings.Contains(name, "queue") },
				"&renamed=true":              func(name string) bool { return control.StoredName(name) != name },
				"&renamed=true&preset=queue": func(name string) bool { return name == "other/prod/Queue.queue" },
				"&log=acme/prod/Orders":      func(name string) bool { return name == "acme/prod/Orders" },
			} {
				var got, want []string
				for _, name := range names {
					stored := control.StoredName(name)
					hasPrefix := strings.HasPrefix(name, prefix) || strings.HasPrefix(stored, prefix)
					if hasPrefix && accepts(name) && claims.Allows(token.Manage, stored) {
						want = append(want, stored)
					}
				}
				page := n.findLogs(bearer, "prefix="+prefix+filter)
				for _, l := range page.Items {
					got = append(got, l.Log)
				}
				if !slices.Equal(got, want) || page.Total != len(want) {
					t.Errorf("%v, prefix=%s%s: got %v of %d, want %v", resources, prefix, filter, got, page.Total, want)
				}
			}
		}
	}
}

func TestOnlyLaterPagesReuseARanking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCrowdedNode(t, 3)
		const first, second = "sort=bytes&limit=1", "sort=bytes&limit=1&cursor=1"
		for i, step := range []struct {
			bearer, query string
			after         time.Duration
			wantBytes     int64 // the step whose measurement the page shows
			wantTotal     int
		}{
			{n.operator, first, 0, 0, 8},
			{n.operator, second, time.Second, 0, 8},
			{n.operator, first, 0, 2, 8},
			{n.operator, second, 0, 2, 8},
			{n.tokenWith("acme/prod/s*"), second, 0, 4, 3},
			{n.operator, second + "&preset=queue", 0, 5, 5},
			{n.operator, second, 6 * time.Second, 6, 8},
		} {
			time.Sleep(step.after)
			n.bytes = int64(i)
			page := n.findLogs(step.bearer, step.query)
			if got := *page.Items[0].Usage.Bytes; got != step.wantBytes || page.Total != step.wantTotal {
				t.Errorf("step %d shows %d logs as of step %d", i, page.Total, got)
			}
		}
	})
}

func TestConditionsNameOnlyTheConsumersThatAKeyMaySee(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCrowdedNode(t, 1)
		n.conditions = []brokerapi.Condition{
			{Name: control.ConditionQueueFull, Reason: "group1"},
			{Name: control.ConditionLimitReached, Reason: "group2"},
			{Name: control.ConditionRecordsLost, Reason: "cursor"},
			{Name: control.ConditionMaxKeys, Reason: "keys"},
		}
		time.Sleep(time.Minute) // so that the first measurement is not reused
		for _, tt := range []struct {
			action token.Action
			want   []string
		}{
			{token.Read, []string{"keys"}},
			{token.Subscribe, []string{"cursor", "keys"}},
			{token.Consume, []string{"group1", "group2", "keys"}},
			{token.Manage, []string{"group1", "group2", "cursor", "keys"}},
		} {
			grants := []token.Grant{{Actions: []token.Action{tt.action}, Resource: "acme/prod/*"}}
			bearer := value(n.IssueToken("test", "acme", grants, time.Hour))
			for _, sort := range []string{"name", "bytes"} {
				var shown []string
				conditions := n.findLogs(bearer, "usage=true&sort="+sort).Items[0].Usage.Conditions
				for i, c := range conditions {
					if c.Reason == n.conditions[i].Reason {
						shown = append(shown, c.Reason)
					}
				}
				if len(conditions) != len(n.conditions) || !slices.Equal(shown, tt.want) {
					t.Errorf("by %s, a key with %s sees %+v", sort, tt.action, conditions)
				}
			}
		}
	})
}
