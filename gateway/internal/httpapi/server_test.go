// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

func TestChecksOfMetricsCredentialsAreBounded(t *testing.T) {
	t.Parallel()
	s := &Server{Metrics: prometheus.NewRegistry()}
	var checkedUnknown atomic.Bool
	plane := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer known" {
			checkedUnknown.Store(true)
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer plane.Close()
	s.Gateway = must(New(Config{ControlPlanes: []string{"http://" + plane.Listener.Addr().String()}}))
	defer s.Gateway.Close()
	plane.Start()
	scrape := func(credential string) int {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		r, w := httptest.NewRequestWithContext(ctx, http.MethodGet, "/metrics", nil), httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer "+credential)
		s.route(w, r)
		return w.Code
	}
	eventually(t, "the first scrape", func() bool { return scrape("known") == http.StatusOK })

	if !s.Gateway.scrapes.TryAcquire(maxScrapeChecks) { // stands for checks in flight
		t.Fatal("a finished check still counts")
	}
	if status := scrape("unknown"); status != http.StatusServiceUnavailable || checkedUnknown.Load() {
		t.Errorf("at the limit: status %d, control plane asked: %t", status, checkedUnknown.Load())
	}
	if status := scrape("known"); status != http.StatusOK {
		t.Errorf("at the limit, the last accepted credential got status %d", status)
	}
	s.Gateway.scrapes.Release(1)
	eventually(t, "checks to resume", func() bool { return scrape("unknown") == http.StatusUnauthorized })
}
