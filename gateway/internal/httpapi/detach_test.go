// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestPanicEndsOnlyItsDetachedResponse(t *testing.T) {
	t.Parallel()
	var logged bytes.Buffer
	g := must(New(Config{Logger: slog.New(slog.NewTextHandler(&logged, nil))}))
	defer g.Close()
	detached := make(chan bool, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := &call{g: g, w: w, r: r}
		openEventStream(c)
		detached <- c.detach(func(context.Context, *call) error { panic("a bug") })
	}))
	defer server.Close()
	resp := newCaller(t, server.URL, "").send("GET /", nil)
	defer resp.Body.Close()
	if _, err := io.ReadAll(resp.Body); !<-detached || err == nil {
		t.Error("the response ended as if it were complete")
	}
	if g.running.Wait(); !strings.Contains(logged.String(), "level=ERROR") {
		t.Errorf("logged %q", logged.String())
	}
}
