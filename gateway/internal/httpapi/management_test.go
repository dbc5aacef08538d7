// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/controlplane/api"
	"margay.dev/wire/control"
)

// testPlane is a control plane whose brokers a test can make unreachable.
type testPlane struct {
	*api.API
	noBrokers atomic.Bool
}

func (p *testPlane) Connect(ctx context.Context, opts ...client.Option) (*client.Client, error) {
	if p.noBrokers.Load() {
		return nil, errors.New("no broker is registered")
	}
	return p.API.Connect(ctx, opts...)
}

// management serves the node's control plane as `margay controlplane` does.
func (f *fixture) management(namesGateways bool) (*testPlane, caller) {
	plane := &testPlane{API: f.api}
	m := NewManagement(ManagementConfig{NamesGateways: namesGateways}, plane)
	server := f.newServer(m)
	server.Start()
	f.t.Cleanup(func() { m.Close(); server.Close() })
	return plane, f.callerAt(server.URL)
}

func TestControlPlaneManagesLogs(t *testing.T) { simulate(t, testControlPlaneManagesLogs) }

func testControlPlaneManagesLogs(t *testing.T) {
	f := start(t, Config{})
	_, plane := f.management(false)
	f.want(200, push, "job")
	f.want(200, post, "record")
	for _, step := range []struct {
		status              int
		request, body, want string
	}{
		{201, "POST /queues/q/groups", `{"name":"g"}`, `"ready":1`},
		{204, "PATCH /queues/q/groups/g/settings", `{"max_attempts":3}`, ""},
		{200, "GET /queues/q/groups/g", "", `"max_attempts":3`},
		{204, "PUT /queues/q/groups/g/settings", `{}`, ""},
		{200, "POST /queues/q/purge", "", `"count":1`},
		{200, "GET /queues/q/groups/g/depth", "", `"ready":0`},
		{200, "POST /streams/s/trim?before=latest", "", `"deleted":1`},
		{200, "PUT /queues/q/schedules/n", `{"every":"1h"}`, `"paused":false`},
		{200, "POST /queues/q/schedules/n/pause", "", `"paused":true`},
		{404, "GET /queues/q/schedules/none", "", "not_found"},
		{404, "GET /queues/q/groups/none", "", "not_found"},
		{405, "OPTIONS /queues/q/groups/g", "", ""},
	} {
		r := plane.want(step.status, step.request, step.body)
		if !strings.Contains(r.body, step.want) || r.header.Get(control.TimeHeader) == "" {
			t.Errorf("%s: got %s with %v, want %s and the gateway's time", step.request, r.body, r.header, step.want)
		}
	}
	for range 20 { // the pooled client outlasts its first token
		time.Sleep(time.Minute)
		plane.want(200, "GET /streams/s/offsets", "")
	}
}

func TestControlPlaneCarriesNoRecords(t *testing.T) { simulate(t, testControlPlaneCarriesNoRecords) }

func testControlPlaneCarriesNoRecords(t *testing.T) {
	f := start(t, Config{})
	_, plane := f.management(false)
	operations := func(c caller) map[string]string {
		c.base = strings.TrimSuffix(c.base, namespace)
		document := parse[struct {
			Paths map[string]map[string]struct{ OperationID string }
		}](c.want(200, "GET /openapi.json", "").body)
		routes := map[string]string{}
		for path, methods := range document.Paths {
			for method, op := range methods {
				routes[op.OperationID] = strings.ToUpper(method) + " " + path
			}
		}
		return routes
	}
	mounted := strings.Fields(`trim-records accept-loss get-offsets purge-messages cancel-message reschedule-message
		get-group-depth update-group-settings list-schedules get-schedule create-schedule set-schedule update-schedule
		pause-schedule resume-schedule run-schedule delete-schedule`)
	described, parameter := operations(plane), regexp.MustCompile(`\{\w+\}`)
	// Without a control plane, a gateway describes only its own operations.
	ofGateway := operations(f.another((*httptest.Server).Start))
	plane.base = strings.TrimSuffix(plane.base, namespace)
	for id, route := range ofGateway {
		if _, has := described[id]; has != slices.Contains(mounted, id) {
			t.Errorf("the control plane describes %s: %v", id, has)
		}
		if slices.Contains(mounted, id) {
			continue
		}
		// The SDKs leave a server only after a 404 without these headers.
		r := plane.want(404, parameter.ReplaceAllString(route, "q"), "", echoHeader, "1")
		if r.header.Get(control.TimeHeader)+r.header.Get(echoHeader) != "" || !strings.Contains(r.body, "margay gateway") {
			t.Errorf("%s: got %s with %v", id, r.body, r.header)
		}
	}
	if described["queue-pause-group"] == "" || described["get-status"] == "" || ofGateway["publish-records"] == "" {
		t.Errorf("the control plane describes %v", described)
	}
}

func TestControlPlaneLeavesClientsToItsGateways(t *testing.T) {
	simulate(t, func(t *testing.T) {
		_, plane := start(t, Config{}).management(true)
		for _, request := range []string{"POST /queues/q/purge", "GET /queues/q/groups"} {
			plane.want(200, request, "")
			if r := plane.want(404, request, "", echoHeader, "1"); r.header.Get(control.TimeHeader) != "" {
				t.Errorf("%s: the headers are %v", request, r.header)
			}
		}
	})
}

func TestControlPlaneChecksManagers(t *testing.T) { simulate(t, testControlPlaneChecksManagers) }

func testControlPlaneChecksManagers(t *testing.T) {
	f := start(t, Config{})
	m, plane := f.management(false)
	const purge = "POST /queues/q/purge"
	plane.as("").want(401, purge, "")
	plane.as("").want(405, "PUT /queues/q/purge", "") // as on every other route
	plane.as(f.key("worker", "consume:default/q").credential).want(403, purge, "")

	manager := plane.as(f.key("manager", "manage:default/q").credential)
	m.noBrokers.Store(true)
	manager.want(503, purge, "")
	m.noBrokers.Store(false)
	manager.want(200, purge, "")

	must(0, f.control.Tenancy().Keys("default").Delete(context.Background(), "manager", 0))
	manager.want(401, purge, "")
	eventually(t, "failed logins to be limited", func() bool { return manager.try(purge, "").status == http.StatusTooManyRequests })
	plane.want(200, purge, "")
}

func TestFailedLoginIsAuditedAsItsOperation(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := start(t, Config{})
		_, plane := f.management(false)
		var want []string
		for action, request := range map[string]string{
			"purge-messages":  "POST /queues/q/purge",
			"delete-schedule": "DELETE /queues/q/schedules/n",
			"get-schedule":    "GET /queues/q/schedules/n",
			"get-offsets":     "HEAD /streams/s/offsets",
		} {
			plane.as("mgk_wrong").want(401, request, "")
			want = append(want, action+" "+namespace+strings.Fields(request)[1])
		}
		time.Sleep(time.Minute) // refusals are stored in batches
		var got []string
		for e, err := range f.control.Tenancy().FindAudit(context.Background(), "", control.AuditFilter{}) {
			if must(e, err).Result == "unauthenticated" {
				got = append(got, e.Action+" "+e.Resource)
			}
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("the refusals are %q, want %q", got, want)
		}
	})
}

func TestListsAreNeverNull(t *testing.T) {
	simulate(t, func(t *testing.T) {
		_, plane := start(t, Config{}).management(false)
		plane.want(201, "POST /logs/q/groups", `{"name":"g"}`)
		plane.base = strings.TrimSuffix(plane.base, namespace)
		document := parse[struct {
			Components struct{ Schemas map[string]json.RawMessage }
		}](plane.want(200, "GET /openapi.json", "").body)
		for name, schema := range document.Components.Schemas {
			isMergePatch := strings.HasSuffix(name, "OrNull")
			if !isMergePatch && strings.Contains(string(schema), `["array","null"]`) {
				t.Errorf("%s has a nullable list", name)
			}
		}
		for _, path := range []string{
			namespace + "/logs/q/groups", namespace + "/logs/q/groups/g", "/v1/consumers", "/v1/traffic", "/v1/status",
			"/v1/connections", "/v1/logs", "/v1/shards", "/v1/catalog/history",
		} {
			if r := plane.try("GET "+path, ""); r.status != 200 || strings.Contains(r.body, ":null") {
				t.Errorf("%s: got %d %.600s", path, r.status, r.body)
			}
		}
	})
}

func TestFilterWithAForeignWildcardGetsAWarning(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := start(t, Config{})
		const filter, advice = `{"filter":{"patterns":["orders.*"]}}`, "did you mean the prefix"
		texts := []string{
			f.want(201, "POST /logs/q/groups", `{"name":"g","settings":`+filter+`}`).body,
			f.want(200, "GET /logs/q/groups/g", "").body,
			f.want(204, "PUT /logs/q/groups/g/settings", filter).header.Get(control.WarningHeader),
			f.want(204, "PATCH /queues/q/groups/g/settings", filter).header.Get(control.WarningHeader),
			f.want(400, "PUT /logs/q/groups/g/settings", `{"filter":{"patterns":["orders.#"]}}`).body,
		}
		for i, text := range texts {
			if !strings.Contains(text, advice) {
				t.Errorf("request %d: got %q", i, text)
			}
		}
		if r := f.want(204, "PUT /logs/q/groups/g/settings", `{"filter":{"prefixes":["orders."]}}`); r.header[control.WarningHeader] != nil {
			t.Errorf("a plain filter got %v", r.header)
		}
	})
}
