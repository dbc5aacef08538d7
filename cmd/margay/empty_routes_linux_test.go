// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// emptyRoute describes a valid request for a destructive operation. The test sends only variations of it, in
// which one path segment, one query parameter or the body is empty. Each must be refused.
type emptyRoute struct {
	path   string   // the values of the path's parameters, after the tenant and the namespace
	query  string   // each of these parameters is emptied in turn
	body   string   // a valid body
	bodies []string // refused bodies, in addition to none, null and []
}

var (
	noSelection = []string{`{}`, `{"ids":[]}`, `{"ids":null}`, `{"ids":[""]}`, `{"all":false}`, `{"all":null}`, `{"ids":[],"all":false}`}

	// A PUT replaces its resource, so {} is a valid body unless a field is required.
	destructiveRoutes = map[string]emptyRoute{
		"abort-kafka-transaction": {body: `{"id":"t"}`, bodies: []string{`{}`, `{"id":""}`}},
		"accept-loss":             {path: "s", query: "object=o&confirm=true"},
		"ack-message":             {path: "q g RECEIPT"},
		"apply-cluster":           {query: "dry_run=true", body: `{"tenants":[{"name":"default","quota":{}}]}`, bodies: []string{`{"tenants":[{"name":"","quota":{}}]}`}},
		"apply-tenant":            {query: "dry_run=true", body: `{"tenants":[{"name":"default","quota":{}}]}`, bodies: []string{`{"tenants":[{"name":"default","quota":null}]}`}},
		"cancel-drain":            {path: "b1"},
		"cancel-message":          {path: "q 0 2", query: "group=g"},
		"cancel-move":             {path: "s 0"},
		"close-connection":        {path: "1"},
		"close-tenant-connection": {path: "1"},
		"commit-cursor":           {path: "s r", query: "position=p"},
		"delete-cache":            {path: "c"},
		"delete-cache-key":        {path: "c", body: `{"key":"aw==","version":1}`, bodies: []string{`{}`, `{"key":"","version":1}`, `{"key":"aw==","version":0}`}},
		"delete-cursor":           {path: "s r"},
		"delete-group":            {path: "q g"},
		"delete-kafka-group":      {path: "kg"},
		"delete-key":              {path: "app"},
		"delete-namespace":        {},
		"delete-processor":        {path: "c"},
		"delete-provider":         {path: "sso"},
		"delete-queue":            {path: "q"},
		"delete-role":             {path: "reader"},
		"delete-schedule":         {path: "q tick"},
		"delete-stream":           {path: "s"},
		"delete-tenant":           {},
		"delete-value":            {path: "c k"},
		"delete-value-by-query":   {path: "c", query: "key=k"},
		"discard-dead-letters":    {path: "q g", body: `{"all":true}`, bodies: noSelection},
		"drop-orphan":             {path: "1"},
		"error-message":           {path: "q g RECEIPT"},
		"forget-standby":          {path: "b"},
		"nack-message":            {path: "q g RECEIPT"},
		"promote-shard":           {path: "s 0", body: `{"force":true}`},
		"prune-tier":              {body: `{}`, bodies: []string{`{"logs":[],"remove":true}`, `{"logs":[""],"remove":true}`, `{"logs":null,"remove":true}`}},
		"purge-messages":          {path: "q", query: "before=0/3&dry_run=true"},
		"redrive-dead-letters":    {path: "q g", body: `{"all":true}`, bodies: noSelection},
		"reject-message":          {path: "q g RECEIPT"},
		"remove-node":             {path: "b1"},
		"replace-provider":        {path: "sso", body: `{"name":"sso","issuer":"https://login.invalid","audience":"a"}`, bodies: []string{`{}`}},
		"replace-role":            {path: "reader", body: `{"name":"reader"}`, bodies: []string{`{}`}},
		"reply-message":           {path: "q g RECEIPT"},
		"reschedule-message":      {path: "q 0 2", query: "group=g&delay=1h"},
		"reset-group":             {path: "q g"},
		"reset-kafka-group":       {path: "kg", body: `{"to":"latest"}`, bodies: []string{`{}`, `{"to":""}`, `{"to":"latest","log":""}`, `{"to":"latest","log":"s","shard":null}`}},
		"reset-processor":         {path: "c"},
		"resume-processor":        {path: "c", body: `{"accept_loss":true,"blocks":[{"shard":0,"offset":0}]}`, bodies: []string{`{}`, `{"accept_loss":true,"blocks":[]}`}},
		"retire-node":             {path: "b1"},
		"revoke-invitation":       {path: "1"},
		"revoke-signing-key":      {path: "1"},
		"seek-group":              {path: "q g", body: `{"to":"latest"}`, bodies: []string{`{}`, `{"to":""}`, `{"to":null}`, `{"to":0}`}},
		"set-audit-retention":     {body: `{"max_age":"1m","max_entries":100}`, bodies: []string{`{}`, `{"max_age":"0s","max_entries":100}`, `{"max_age":"1d","max_entries":0}`}},
		"set-cache":               {path: "c", body: `{"name":"c","max_age":"1s"}`},
		"set-group-settings":      {path: "q g", body: `{}`},
		"set-log-quota":           {path: "s", body: `{"bytes_in":1}`},
		"set-queue":               {path: "q", body: `{"name":"q","max_age":"1s"}`},
		"set-stream":              {path: "s", body: `{"name":"s","max_age":"1s"}`},
		"set-tenant-quota":        {body: `{}`},
		"settle-messages":         {path: "q g", body: `{"items":[{"receipt":"RECEIPT","action":"ack"}]}`, bodies: []string{`{"items":[{}]}`, `{"items":[{"receipt":"","action":"ack"}]}`, `{"items":[{"receipt":"RECEIPT"}]}`}},
		"touch-value":             {path: "c", query: "key=k&ttl=1h"},
		"trim-records":            {path: "s", query: "before=latest&shard=0&dry_run=true"},
		"update-cache":            {path: "c", body: `{"max_age":"1s"}`},
		"update-group-settings":   {path: "q g", body: `{"max_attempts":1}`},
		"update-queue":            {path: "q", body: `{"max_age":"1s"}`},
		"update-stream":           {path: "s", body: `{"max_age":"1s"}`},
	}

	// otherChanges are the operations that delete, skip, ack and revoke nothing, or take no selection.
	otherChanges = strings.Fields(`attach-orphan await-replies call-queue claim-tier compact-log confirm-catalog create-cache
		create-group create-invitation create-key create-namespace create-provider create-queue create-role create-schedule
		create-stream create-tenant create-token drain-node extend-message finish-ca-rotation hand-over increment-value
		keep-group-alive lift-read-only move-shard pause-group pause-schedule postpone-message publish-records push-messages
		put-value put-value-by-query raise-format rebalance receive-messages recover-stream release-message report-standby
		resume-group resume-schedule rotate-ca rotate-signing-key run-schedule set-key-placement set-log-level set-read-only
		set-schedule update-key update-schedule`)
)

func TestEmptyPartOfARequestSelectsNothing(t *testing.T) {
	t.Parallel()
	n := newStockedNode(t)
	var document struct {
		Paths map[string]map[string]struct{ OperationID string }
	}
	n.read("GET /openapi.json", "", &document)
	unused := maps.Clone(destructiveRoutes)
	for _, path := range slices.Sorted(maps.Keys(document.Paths)) {
		for method, op := range document.Paths[path] {
			id := strings.TrimPrefix(op.OperationID, "queue-") // the gateway serves the routes of groups twice
			route, destructive := destructiveRoutes[id]
			delete(unused, id)
			if destructive {
				n.sendVariations(strings.ToUpper(method), path, route)
				n.wantIntact(op.OperationID)
			} else if method != "get" && !slices.Contains(otherChanges, id) {
				t.Errorf("add %s to destructiveRoutes, or else to otherChanges", id)
			}
		}
	}
	for id := range unused {
		t.Errorf("the operation %s does not exist", id)
	}
}

var pathParameter = regexp.MustCompile(`\{\w+\}`)

func (n *stockedNode) sendVariations(method, pattern string, r emptyRoute) {
	n.t.Helper()
	scopes := strings.Count(pattern, "{tenant}") + strings.Count(pattern, "{namespace}")
	values := append(slices.Repeat([]string{"default"}, scopes), strings.Fields(r.path)...)
	pathWithout := func(empty int) string {
		i := -1
		return pathParameter.ReplaceAllStringFunc(pattern, func(string) string {
			if i++; i == empty {
				return ""
			}
			return values[i]
		})
	}
	wantRefusal := func(path, query, body string) {
		n.t.Helper()
		withReceipt := strings.NewReplacer("RECEIPT", n.receipt).Replace
		status, response := n.send(withReceipt(method+" "+path+"?"+query), withReceipt(body))
		if status < http.StatusBadRequest || status >= http.StatusInternalServerError {
			n.t.Errorf("%s %s?%s with %s: got %d %s, want a refusal", method, path, query, cmp.Or(body, "no body"), status, response)
		}
	}
	for i := range values {
		wantRefusal(pathWithout(i), r.query, r.body)
	}
	whole := pathWithout(-1)
	query, err := url.ParseQuery(r.query)
	n.must(err)
	for name := range query {
		emptied := maps.Clone(query)
		emptied.Set(name, "")
		wantRefusal(whole, emptied.Encode(), r.body)
	}
	if r.body != "" {
		for _, body := range append([]string{"", "null", "[]"}, r.bodies...) {
			wantRefusal(whole, r.query, body)
		}
	}
}
