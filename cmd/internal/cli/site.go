// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"log/slog"
	"net/http"

	"margay.dev/cmd/internal/console"
	"margay.dev/cmd/internal/gateway"
	"margay.dev/wire/httpserver"
)

// site holds the parts of what `serve` and `gateway` offer over HTTP, apart from probes and metrics.
type site struct {
	Gateway       *gateway.Gateway
	ControlPlane  http.Handler // nil unless it is in this process
	ControlPlanes []string     // base URLs
	CA            []byte       // PEM; empty for the system's roots
	Logger        *slog.Logger
	Proxies       httpserver.Proxies
}

func (s site) handler() (http.Handler, error) {
	if s.ControlPlane == nil {
		proxy, err := console.NewProxy(s.ControlPlanes, s.CA, s.Logger)
		if err != nil {
			return nil, err
		}
		s.ControlPlane = proxy
	}
	return s.Proxies.Handler(console.New(s.Gateway.Handler(s.ControlPlane))), nil
}
