// SPDX-License-Identifier: Apache-2.0

package console

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"margay.dev/internal/brokerapi"
)

// proxyTo returns a function that sends a request through a proxy and returns the response's body.
func proxyTo(t *testing.T, instances ...http.HandlerFunc) func(method, path, body string) string {
	var urls []string
	for _, handler := range instances {
		server := httptest.NewServer(handler)
		t.Cleanup(server.Close)
		urls = append(urls, server.URL)
	}
	p, err := NewProxy(urls, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return func(method, path, body string) string {
		r, w := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
		r.Header = http.Header{"Authorization": {"Bearer t"}, "Cookie": {"a=b"}}
		p.ServeHTTP(w, r)
		return w.Body.String()
	}
}

func echo(w http.ResponseWriter, r *http.Request) {
	fmt.Fprint(w, r.RequestURI, r.Header["Authorization"], r.Header["Cookie"])
}

func TestProxyForwardsOnlyPublicRoutes(t *testing.T) {
	send := proxyTo(t, echo)
	for path, want := range map[string]string{
		"/v1/a%2Fb?c=d": "/v1/a%2Fb?c=d[Bearer t] []", "/metrics": "not_found",
		brokerapi.HeartbeatPath: "not_found", "/v1/.." + brokerapi.HeartbeatPath: "not_found",
	} {
		if got := send(http.MethodGet, path, ""); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
	if got := send(http.MethodPost, "/v1/apply", strings.Repeat(" ", maxProxyBody+1)); !strings.Contains(got, "413") {
		t.Errorf("an oversized body: %s", got)
	}
}

func TestProxySkipsFrozenAndUnreadyInstances(t *testing.T) {
	frozen := func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodHead {
			<-r.Context().Done()
		}
	}
	unready := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }
	send := proxyTo(t, frozen, unready, echo)
	for range 10 { // on a stalled machine, the healthy instance can also miss its probe
		if strings.HasPrefix(send(http.MethodPost, "/v1/rebalance", ""), "/v1/rebalance") {
			return
		}
	}
	t.Error("no request reached the healthy instance")
}

func TestProxyDoesNotRepeatAChange(t *testing.T) {
	var applied atomic.Int32
	crash := func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			applied.Add(1)
			panic(http.ErrAbortHandler)
		}
	}
	got := proxyTo(t, crash, crash)(http.MethodPost, "/v1/rebalance", "")
	if !strings.Contains(got, "outcome_unknown") || applied.Load() != 1 {
		t.Errorf("applied %d times: %s", applied.Load(), got)
	}
}
