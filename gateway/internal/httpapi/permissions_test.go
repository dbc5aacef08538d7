// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"cmp"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

var update = flag.Bool("update", false, "rewrite testdata/permissions.txt")

const permissionsLegend = `# The status of each route that needs a broker, for each kind of key. A star marks an audit entry.
# "node" has a gateway, "bare" has none, and "plane" is margay controlplane. Rewrite this with -update.
`

// brokerRoutes has a request for each route that needs a broker. A body follows a second space. A path is
// below the namespace unless it starts with /v1.
const brokerRoutes = `GET /logs/q/groups
POST /logs/q/groups {"name":"g"}
POST /logs/q/groups {"name":"some-keys","settings":{"filter":{"patterns":["a/#"]}}}
GET /logs/q/groups/g
GET /queues/q/groups/g
PUT /logs/q/groups/g/settings {}
PUT /queues/q/groups/g/settings {}
PATCH /queues/q/groups/g/settings {}
POST /logs/q/groups/g/seek {"to":"latest"}
POST /logs/q/groups/g/pause
POST /logs/q/groups/g/resume
POST /logs/q/groups/g/reset
DELETE /logs/q/groups/g
GET /logs/q/groups/g/dead-letters
POST /logs/q/groups/g/dead-letters/redrive {"all":true}
POST /logs/q/groups/g/dead-letters/discard {"all":true}
GET /queues/q/groups/g/depth
POST /queues/q/messages/0/7/cancel
POST /queues/q/messages/0/7/reschedule?delay=1s
POST /queues/q/purge
GET /schedules
GET /queues/q/schedules
POST /queues/q/schedules {"name":"n","every":"1000h"}
GET /queues/q/schedules/n
PUT /queues/q/schedules/n {"every":"999h"}
PATCH /queues/q/schedules/n {"every":"998h"}
POST /queues/q/schedules/n/pause
POST /queues/q/schedules/n/resume
POST /queues/q/schedules/n/run
DELETE /queues/q/schedules/n
GET /streams/s/offsets
POST /streams/s/trim?before=latest
POST /streams/s/accept-loss
GET /logs/s/cursors
DELETE /logs/s/cursors/subscribe
DELETE /logs/s/cursors/other
POST /logs/s/compact
POST /logs/c/keys/delete {"key":"YS9i","version":1}
POST /logs/c/keys/delete {"key":"Yg==","version":1}
GET /logs/s/key-placement
GET /kafka-groups
GET /kafka-groups/k
POST /kafka-groups/k/reset {"to":"latest"}
DELETE /kafka-groups/k
GET /kafka-transactions
POST /kafka-transactions/abort {"id":"x"}
GET /v1/connections
DELETE /v1/connections/gone:1
GET /v1/tenants/default/connections
DELETE /v1/tenants/default/connections/gone:1`

// keyKinds lists the names of keys, which head the table's columns, with their grants.
var keyKinds = [][2]string{
	{"publish", "publish:default/*"},
	{"subscribe", "subscribe:default/*"},
	{"consume", "consume:default/*"},
	{"some-keys", "consume,publish:default/*:a/#"},
	{"manage", "manage:default/*"},
	{"scheduler", "manage,publish,consume:default/*"},
	{"elsewhere", "manage,publish,consume,subscribe:default/other"},
	{"backup", "backup"},
	{"operator", "*:*/*/*"},
	{"invalid", ""},
}

// The control plane authorizes some of these routes, and the brokers the others. Neither the grants that
// a route needs nor its audit entries may change by accident.
func TestEachKindOfKeyGetsItsResponse(t *testing.T) { simulate(t, testEachKindOfKeyGetsItsResponse) }

func testEachKindOfKeyGetsItsResponse(t *testing.T) {
	f := start(t, Config{})
	_, plane := f.management(false)
	bare := f.newServer(f.plane)
	bare.Start()
	t.Cleanup(bare.Close)
	p := &permissionProbe{fixture: f, queue: f.node.Connect(client.WithLogger(slog.New(slog.DiscardHandler))).Queue("q"), keys: map[string]string{"invalid": "mgk_wrong"}}
	table := permissionsLegend + strings.Repeat(" ", 8)
	for _, kind := range keyKinds {
		if kind[1] != "" {
			p.keys[kind[0]] = f.key(kind[0], kind[1]).credential
		}
		table += fmt.Sprintf("%-10s", kind[0])
	}
	table += "audit\n"
	p.newEntries()
	for route := range strings.Lines(brokerRoutes) {
		route = strings.TrimSpace(route)
		table += route + "\n"
		// Gateways pass the other paths on unchanged, so one of those suffices to compare all three.
		ofGateway := strings.Contains(route, " /queues/") || strings.Contains(route, " /streams/")
		compared := route == "GET /logs/q/groups" || route == "GET /queues/q/groups/g"
		if ofGateway || compared {
			table += "  node  " + p.row(f.caller, route)
			table += "  plane " + p.row(plane, route)
		}
		if !ofGateway || compared {
			table += "  bare  " + p.row(f.callerAt(bare.URL), route)
		}
	}
	const golden = "testdata/permissions.txt"
	if *update {
		must(0, os.WriteFile(golden, []byte(table), 0o644))
	}
	got, want := strings.Split(table, "\n"), strings.Split(string(must(os.ReadFile(golden))), "\n")
	if len(got) != len(want) {
		t.Fatalf("%s has %d lines, want %d", golden, len(want), len(got))
	}
	for i := range got {
		if got[i] != want[i] {
			t.Errorf("%s:%d:\n got %s\nwant %s", golden, i+1, got[i], want[i])
		}
	}
}

// permissionProbe sends a request with each kind of key.
type permissionProbe struct {
	*fixture
	queue     *client.Queue
	keys      map[string]string // secrets by name
	lastEntry uint64            // id of the last audit entry that was read
}

// row returns the status for each key, and then the actions and resources of the audit entries.
func (p *permissionProbe) row(c caller, route string) string {
	parts := append(strings.SplitN(route, " ", 3), "")
	if strings.HasPrefix(parts[1], "/v1") {
		c.base = strings.TrimSuffix(c.base, namespace)
	}
	statuses := map[string]int{}
	for _, kind := range keyKinds {
		// The previous request may have changed or deleted these.
		must(0, p.queue.Group("g").Ensure(p.t.Context(), client.GroupConfig{}))
		must(p.queue.Schedule("n").Set(p.t.Context(), client.ScheduleConfig{Every: 1000 * time.Hour}))
		statuses[kind[0]] = c.as(p.keys[kind[0]]).try(parts[0]+" "+parts[1], parts[2], "Content-Type", jsonType).status
	}
	stars := map[string]string{}
	var actions []string
	for _, e := range p.newEntries() {
		if key := cmp.Or(strings.TrimPrefix(e.Actor, "default/"), "invalid"); p.keys[key] != "" {
			stars[key] = "*"
			actions = append(actions, e.Action+":"+strings.TrimPrefix(e.Resource, namespace))
		}
	}
	row := ""
	for _, kind := range keyKinds {
		row += fmt.Sprintf("%-10s", fmt.Sprint(statuses[kind[0]], stars[kind[0]]))
	}
	slices.Sort(actions)
	return strings.TrimSpace(row+strings.Join(slices.Compact(actions), " ")) + "\n"
}

// newEntries returns the audit entries since its last call.
func (p *permissionProbe) newEntries() (entries []control.AuditEntry) {
	time.Sleep(8 * time.Second) // entries are stored in batches
	for e, err := range p.control.Tenancy().FindAudit(p.t.Context(), "", control.AuditFilter{After: p.lastEntry}) {
		entries = append(entries, must(e, err))
		p.lastEntry = e.ID
	}
	return entries
}
