// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net"
	"net/http"
	"strings"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// withGateway adds the node's frontend, profiles and probe to the port of its instance. Contexts list that port
// of every member, whereas the HTTP port is on loopback by default.
func (j *joined) withGateway(instance http.Handler) http.Handler {
	profiles := http.NewServeMux()
	j.node.profiles(profiles)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path := r.URL.Path
		isData := strings.HasPrefix(path, "/v1/tenants/") && strings.Contains(path, "/namespaces/")
		if path == "/livez" && j.serving.Load() && j.node.plainHTTP() && fromThisHost(r) {
			w.Header().Set(control.LocalHeader, j.node.url()) // a browser needs no certificate there
		}
		switch {
		case strings.HasPrefix(path, "/debug/pprof/") && j.serving.Load(): // the broker verifies the token
			profiles.ServeHTTP(w, r)
		case path == "/readyz/replicas" && j.serving.Load():
			j.probe.ServeHTTP(w, r)
		case path == "/readyz/replicas":
			writeProblem(w, code.New(code.Unavailable, "the node is starting"), "")
		case j.node.cfg.Frontend == nil, !isData && !isFrontendPage(path):
			instance.ServeHTTP(w, r)
		case j.serving.Load():
			j.node.front.Handler.ServeHTTP(w, r)
		case isData:
			// The instance opens before the frontend. Its "no such path" would end a client's retries.
			writeProblem(w, code.New(code.Unavailable, "the node is starting"), "")
		default:
			instance.ServeHTTP(w, r)
		}
	})
}

func fromThisHost(r *http.Request) bool {
	local, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return isLoopback(hostOf(r.RemoteAddr)) || ok && hostOf(local.String()) == hostOf(r.RemoteAddr)
}

// isFrontendPage reports whether the frontend adds to a path outside the namespaces: the console, the
// API's description, and the token exchange of other origins.
func isFrontendPage(path string) bool {
	switch path {
	case "/", "/docs", "/openapi.json", "/v1/token":
		return true
	}
	return strings.HasPrefix(path, "/console/")
}
