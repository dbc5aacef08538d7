// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"margay.dev/wire/control"
)

func (s *site) callAs(c *control.Client, method, path, body string, out any) int {
	r, w := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+s.token(c))
	r.Header.Set("Content-Type", "application/json")
	s.server.Load().Handler().ServeHTTP(w, r)
	s.expect(nil, json.Unmarshal(w.Body.Bytes(), &out))
	return w.Code
}

func TestLogSearchShowsOnlyGrantedLogs(t *testing.T) {
	s := newSite(t)
	for name, collection := range map[string]string{
		"a": "acme/namespaces/prod/streams", "b": "acme/namespaces/prod/queues",
		"c": "acme/namespaces/test/streams", "d": "other/namespaces/prod/streams",
	} {
		s.callAs(s.operator, http.MethodPost, "/v1/tenants/"+collection, `{"name":"`+name+`"}`, nil)
	}
	reader, device := s.key("acme", "reader", "read:*"), s.key("acme", "d1", "subscribe:prod/a:device/{id}/#")
	for _, c := range []struct {
		caller      *control.Client
		query, want string
	}{
		{device, "", "200 1 next= acme/prod/a[subscribe][device/d1/#]"},
		{reader, "limit=1", "200 3 next=acme/prod/a acme/prod/a[read][]"},
		{reader, "limit=1&cursor=acme/prod/b", "200 3 next= acme/test/c[read][]"},
		{reader, "cursor=acme/test/c", "200 3 next="},
		{reader, "limit=1&cursor=2", "200 3 next= acme/test/c[read][]"},
		{reader, "cursor=9", "200 3 next="},
		{reader, "cursor=-1", "400 0 next="},
		{reader, "search=PROD&preset=stream", "200 1 next= acme/prod/a[read][]"},
		{reader, "log=other/prod/d", "200 0 next="},
		{s.key("acme", "admin", "admin"), "", "200 0 next="},
		{s.operator, "log=other/prod/d", "200 1 next= other/prod/d[publish subscribe consume read write manage][]"},
	} {
		var page control.Matches[control.LogSummary]
		status := s.callAs(c.caller, http.MethodGet, "/v1/logs?"+c.query, "", &page)
		got := fmt.Appendf(nil, "%d %d next=%s", status, page.Total, page.Next)
		for _, l := range page.Items {
			got = fmt.Appendf(got, " %s%v%v", l.Log, l.Actions, l.Patterns)
		}
		if string(got) != c.want {
			t.Errorf("%q: got %s, want %s", c.query, got, c.want)
		}
	}
}
