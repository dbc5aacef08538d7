// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"margay.dev/wire/control"
	"margay.dev/wire/httpserver"
)

func TestCommandsAreListedOnlyIfEveryControlPlaneHasThem(t *testing.T) {
	current := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(control.FeaturesHeader, control.FeatureCommands)
	}))
	defer current.Close()
	released := httptest.NewServer(http.NotFoundHandler())
	defer released.Close()
	for second, want := range map[string]bool{current.URL: true, released.URL: false} {
		cfg := Config{
			Brokers: []string{current.Listener.Addr().String()}, ControlPlanes: []string{current.URL, second},
			Logger: slog.New(slog.DiscardHandler),
		}
		g, handler, err := New(cfg, nil, httpserver.Proxies{})
		if err != nil {
			t.Fatal(err)
		}
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, control.FeaturesPath, nil))
		g.Close()
		for _, list := range []string{w.Body.String(), w.Header().Get(control.FeaturesHeader)} {
			if !strings.Contains(list, "purge") || strings.Contains(list, control.FeatureCommands) != want {
				t.Errorf("got %q, want commands: %v", list, want)
			}
		}
	}
}
