// SPDX-License-Identifier: Apache-2.0

package restapi

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"margay.dev/client/admin"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

var pathParameter = regexp.MustCompile(`\{\w+\}`)

// reserved are the operations below a tenant's path that the tenant itself must not have.
var reserved = []string{
	"delete-tenant", "set-tenant-quota", "create-provider", "replace-provider", "delete-provider",
	"move-shard", "cancel-move", "promote-shard",
}

// walkRoutes calls every operation with each kind of credential that must not pass. A test of package
// api checks that the document lists all of the router's routes.
func (s *site) walkRoutes() {
	retry(s, func() (*admin.Queue, error) {
		return s.CreateQueue(s.t.Context(), admin.QueueSpec{Name: "present/present/present"})
	})
	groups, err := s.Groups("present/present/present")
	s.must(err)
	retry(s, func() (control.GroupDocument, error) {
		return groups.Create(s.t.Context(), control.GroupSpec{Name: "present"})
	})
	owner, neighbor := s.token(s.key("present", "present", "*:*")), s.token(s.key("neighbor", "k", "*:*"))
	operator := s.token(s.context.APIKey)
	invalid := map[string]string{
		"no token":          "",
		"a malformed token": "not.a.token",
		"a revoked token":   s.token(s.key("default", "former", "*:*/*/*")),
		"a wrong signature": operator[:strings.LastIndex(operator, ".")] + owner[strings.LastIndex(owner, "."):],
	}
	s.revoke("default", "former")
	backup := s.token(s.key("default", "standby", "backup"))
	weak := map[string]string{"operator": owner} // by the permission that the token lacks
	for id, op := range s.operations {
		if id == "create-token" || id == "get-jwks" || id == "get-identity" {
			continue
		}
		call := func(name, bearer string) response {
			return s.send(op.method, s.url+pathParameter.ReplaceAllString(op.path, name), bearer, "")
		}
		for what, bearer := range invalid {
			s.expectProblem(id+" with "+what, http.StatusUnauthorized, call("present", bearer))
		}
		if id == "list-seeds" { // the same for every token
			continue
		}
		if id == "find-kafka-transactions" { // open to any token; the Kafka tests check what each one sees
			continue
		}
		if id == "find-processors" { // open to any token; the tests of processors check what each one sees
			continue
		}
		if id == "get-caller" || id == "find-logs" || id == "find-consumers" { // open to any token
			own, other := call("", owner), call("", neighbor)
			if !strings.Contains(own.body, "present") || other.status != http.StatusOK || strings.Contains(other.body, "present") {
				s.t.Errorf("%s is not limited to the caller:\n%s\n%s", id, own.body, other.body)
			}
			continue
		}
		needs, forBackups := strings.CutSuffix(op.Permission, " or backup")
		if !forBackups {
			s.expectProblem(id+" with the grant backup", http.StatusForbidden, call("present", backup))
		} else if op.method != http.MethodGet && id != "report-standby" {
			s.t.Errorf("%s lets the grant backup change something", id)
		}
		if (!strings.Contains(op.path, "{tenant}") || slices.Contains(reserved, id)) && needs != "operator" {
			s.t.Errorf("%s needs only %s", id, op.Permission)
		}
		if weak[needs] == "" {
			others := slices.DeleteFunc(strings.Fields("publish subscribe consume read write manage admin"), func(action string) bool {
				return strings.Contains(needs, action)
			})
			weak[needs] = s.token(s.key("present", fmt.Sprint("weak-", len(weak)), strings.Join(others, ",")+":*"))
		}
		s.expectProblem(id+" with every other permission", http.StatusForbidden, call("present", weak[needs]))
		present, absent := call("present", neighbor), call("absent", neighbor)
		s.expectProblem(id+" from another tenant", http.StatusForbidden, present)
		if present.body != strings.ReplaceAll(absent.body, "absent", "present") {
			s.t.Errorf("%s reveals which names exist:\n%s\n%s", id, present.body, absent.body)
		}
	}
	s.walkOtherRoutes(owner, operator)
	s.walkGateway(invalid["a wrong signature"], neighbor)
}

// walkGateway covers the data routes. They follow the brokers' rules: another tenant's logs look
// absent.
func (s *site) walkGateway(forged, neighbor string) {
	for _, op := range s.gateway {
		if op.path == "/v1/features" { // public
			continue
		}
		path := strings.Replace(op.path, "/messages/{shard}/{offset}", "/messages/0/0", 1)
		url := s.url + pathParameter.ReplaceAllString(path, "present")
		body := ""
		switch url[strings.LastIndex(url, "/"):] {
		case "/key", "/values", "/increment":
			url += "?key=present"
		case "/touch":
			url += "?key=present&ttl=1h"
		case "/postpone", "/reschedule":
			url += "?delay=1h"
		case "/trim":
			url += "?before=latest"
		case "/commit":
			url += "?position=mp1_AAAAAAAAAAAAAAAAAAAAAAEAAACG_IBh" // well-formed, for a log that does not exist
		case "/replies":
			body = `{"tickets":["0/0@any"]}`
		case "/settle":
			body = `{"items":[{"receipt":"present","action":"ack"}]}`
		}
		switch op.ID {
		case "get-reply":
			url += "?ticket=0/0@any"
		case "list-jobs":
			url += "?state=ready"
		case "create-schedule":
			body = `{"name":"present","every":"1h"}`
		case "set-schedule", "update-schedule":
			body = `{"every":"1h"}`
		case "update-group-settings":
			body = `{"ack_wait":"1m"}`
		}
		s.expectProblem(op.ID+" with no token", http.StatusUnauthorized, s.send(op.method, url, "", ""))
		s.expectProblem(op.ID+" with a wrong signature", http.StatusUnauthorized, s.send(op.method, url, forged, ""))
		hidden := http.StatusNotFound
		if strings.Contains(url, "/receipts/") || strings.HasSuffix(url, "/settle") {
			hidden = http.StatusConflict
		}
		s.expectProblem(op.ID+" from another tenant", hidden, s.send(op.method, url, neighbor, body))
	}
}

// walkOtherRoutes covers the open routes, and those outside the OpenAPI document.
func (s *site) walkOtherRoutes(tenant, operator string) {
	for _, path := range []string{"/livez", "/readyz", "/openapi.json", "/docs", "/.well-known/jwks.json", "/v1/identity"} {
		if r := s.send(http.MethodGet, s.url+path, "", ""); r.status != http.StatusOK || strings.Contains(r.body, "neighbor") {
			s.t.Errorf("%s: %d %.300s", path, r.status, r.body)
		}
	}
	for _, url := range []string{s.url + "/metrics", s.broker + "/metrics", s.broker + "/debug/pprof/", s.broker + "/debug/pprof/cmdline"} {
		s.expectProblem(url, http.StatusUnauthorized, s.send(http.MethodGet, url, "", ""))
		s.expectProblem(url, http.StatusUnauthorized, s.send(http.MethodGet, url, tenant, ""))
	}
	if s.cluster == nil {
		return
	}
	s.expectProblem("a broker's status", http.StatusUnauthorized, s.send(http.MethodGet, s.broker+"/v1/status", tenant, ""))
	for _, path := range []string{
		brokerapi.RegisterPath, brokerapi.HeartbeatPath, brokerapi.ChangesPath, brokerapi.LeadPath, brokerapi.ForgetPath, brokerapi.RecoverPath,
		brokerapi.MeasurePath,
	} {
		s.expectProblem(path, http.StatusForbidden, s.send(http.MethodPost, s.url+path, operator, "{}"))
	}
}
