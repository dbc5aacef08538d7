// SPDX-License-Identifier: Apache-2.0

package api

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestAttemptsToJoinAreThrottledByAddress(t *testing.T) {
	now := time.Now()
	a := &API{cfg: Config{Wall: func() time.Time { return now }, Logger: slog.New(slog.DiscardHandler)}}
	handler := a.JoinHandler()
	attempt := func(from string, want int) {
		t.Helper()
		r, w := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(`{"secret": hunter2`)), httptest.NewRecorder()
		r.RemoteAddr = from + ":1"
		if handler.ServeHTTP(w, r); w.Code != want || strings.Contains(w.Body.String(), "hunter2") {
			t.Fatalf("status %d, want %d: %s", w.Code, want, w.Body)
		}
	}
	for range loginBurst {
		attempt("192.0.2.1", http.StatusBadRequest)
	}
	attempt("192.0.2.1", http.StatusTooManyRequests)
	attempt("192.0.2.2", http.StatusBadRequest)
	now = now.Add(loginRefill)
	attempt("192.0.2.1", http.StatusBadRequest)
	attempt("192.0.2.1", http.StatusTooManyRequests)
}
