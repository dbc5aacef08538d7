// SPDX-License-Identifier: Apache-2.0

package role

import (
	"encoding/json"
	"net"
	"net/http"
	"strings"

	"margay.dev/node/internal/frontend"
	"margay.dev/node/internal/hostport"
	"margay.dev/node/internal/server"
	"margay.dev/node/internal/web"
	"margay.dev/schemas/rest"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Backend describes the node to its gateway, which also dials the other brokers.
func (j *Joined) Backend() frontend.Backend {
	n := j.node
	b := frontend.Backend{CA: []byte(j.clientContext().CA), Broker: n.Address, HTTP: n.URL()}
	if n.OperatorCert == nil { // the node's own certificate covers its local addresses
		b.Broker = hostport.Advertised("", n.BoundAddress(), "127.0.0.1")
		b.HTTP = n.LocalURL()
	}
	return b
}

// OpenFrontend opens a frontend that follows rotations of the CA, unless the system's roots apply.
func (j *Joined) OpenFrontend(b frontend.Backend) (frontend.Frontend, error) {
	if len(b.CA) == 0 {
		return j.node.Config.Frontend(b)
	}
	return j.gateway.Open(b, j.node.Config.Frontend, j.authorities)
}

// withGateway adds the node's frontend, profiles and probe to the port of its instance. Contexts list that port
// of every member, whereas the HTTP port is on loopback by default.
func (j *Joined) withGateway(instance http.Handler) http.Handler {
	profiles := http.NewServeMux()
	web.AddProfiles(profiles, j.node.Guard)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path := r.URL.Path
		isData := strings.HasPrefix(path, "/v1/tenants/") && strings.Contains(path, "/namespaces/")
		if path == "/livez" && j.serving.Load() && j.node.PlainHTTP() && fromThisHost(r) {
			w.Header().Set(control.LocalHeader, j.node.URL()) // a browser needs no certificate there
		}
		switch {
		case strings.HasPrefix(path, "/debug/pprof/") && j.serving.Load(): // the broker verifies the token
			profiles.ServeHTTP(w, r)
		case path == "/readyz/replicas" && j.serving.Load():
			j.probe.ServeHTTP(w, r)
		case path == "/readyz/replicas":
			web.WriteProblem(w, code.New(code.Unavailable, "the node is starting"), "")
		case path == rest.LocationPath && j.serving.Load():
			j.locateRegistry(w)
		case j.node.Config.Frontend == nil, !isData && !isFrontendPage(path):
			instance.ServeHTTP(w, r)
		case j.serving.Load():
			j.node.Frontend.Handler.ServeHTTP(w, r)
		case isData:
			// The instance opens before the frontend. Its "no such path" would end a client's retries.
			web.WriteProblem(w, code.New(code.Unavailable, "the node is starting"), "")
		default:
			instance.ServeHTTP(w, r)
		}
	})
}

// locateRegistry serves clients whose context names only the registry of a dead node. It needs no credential,
// because the registry's port is no secret and checks its own.
func (j *Joined) locateRegistry(w http.ResponseWriter) {
	var info server.Info
	for _, l := range j.node.Listeners {
		l.Describe(&info)
	}
	if info.SchemaRegistry == "" {
		web.WriteProblem(w, code.New(code.NotFound, "the node serves no schema registry"), "")
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(rest.Location{URL: info.SchemaRegistry}) // only the connection can fail
}

func fromThisHost(r *http.Request) bool {
	local, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return hostport.IsLoopback(hostport.Host(r.RemoteAddr)) || (ok && hostport.Host(local.String()) == hostport.Host(r.RemoteAddr))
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
