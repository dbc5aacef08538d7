// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net/http"
	"strings"

	"margay.dev/wire/code"
)

// withGateway adds the node's frontend to the port of its instance. Contexts list that port of every
// member, whereas the HTTP port is on loopback by default.
func (j *joined) withGateway(instance http.Handler) http.Handler {
	if j.node.cfg.Frontend == nil {
		return instance
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path := r.URL.Path
		isData := strings.HasPrefix(path, "/v1/tenants/") && strings.Contains(path, "/namespaces/")
		switch {
		case !isData && !isFrontendPage(path):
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

// isFrontendPage reports whether the frontend adds to a path outside the namespaces: the console, the
// API's description, and the token exchange of other origins.
func isFrontendPage(path string) bool {
	switch path {
	case "/", "/docs", "/openapi.json", "/v1/token":
		return true
	}
	return strings.HasPrefix(path, "/console/")
}
