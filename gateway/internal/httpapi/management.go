// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
)

// managementClients bounds the credentials that a control plane keeps connected to the brokers.
const managementClients = 128

// ControlPlane is the control plane's API in this process. See [margay.dev/controlplane/api.API].
type ControlPlane interface {
	http.Handler
	Methods(path string) []string
	Authenticate(r *http.Request, operationID, requestID string) error
	ExchangeKey(ctx context.Context, apiKey string) (token string, expires time.Time, _ error)
	Connect(ctx context.Context, opts ...client.Option) (*client.Client, error)
}

// ManagementConfig configures a [Management].
type ManagementConfig struct {
	// NamesGateways is set if the control plane directs the Python and TypeScript clients to gateways.
	NamesGateways bool
	Logger        *slog.Logger
}

// Management adds to a control plane those of the gateway's operations that manage a log, such as a
// purge. It leaves out the operations that carry records. It is safe for concurrent use.
type Management struct {
	gateway       *Gateway
	plane         ControlPlane
	documents     *documents
	namesGateways bool
}

// NewManagement returns a handler that passes all other requests to plane. It connects to nothing until
// the first request.
func NewManagement(cfg ManagementConfig, plane ControlPlane) *Management {
	m := &Management{plane: plane, namesGateways: cfg.NamesGateways}
	// It needs no TLS settings, because plane opens its connections.
	m.gateway = newGateway(Config{MaxClients: managementClients, Logger: cfg.Logger, management: m}, nil)
	m.gateway.api.OpenAPI().Info.Description = "" // so that the control plane's applies
	m.documents = &documents{own: m.gateway.api.OpenAPI(), next: plane}
	return m
}

// Close ends the requests in flight, and closes the connections to the brokers.
func (m *Management) Close() { m.gateway.Close() }

// ServeHTTP serves one request.
//
// The Python and TypeScript clients take a 404 with [control.TimeHeader] for a missing resource, and
// one without it for a server that is no gateway. So only the routes that are served here have it.
func (m *Management) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := r.URL.EscapedPath()
	methods := m.gateway.methods(r.Method, path)
	switch {
	case m.namesGateways && r.Header.Get(echoHeader) != "":
		// Only those clients ask for an echo. They move to a gateway at the first 404, and so work even
		// if the control plane cannot reach the brokers.
		m.plane.ServeHTTP(w, r)
	case isDocumentRequest(r.Method, path):
		m.documents.ServeHTTP(w, r)
	case len(methods) > 0 && !isForwardedSettings(r.Method, path):
		if m.gateway.introduce(w, r) {
			m.gateway.serve(w, r, path, methods)
		}
	case isQueueGroupPath(path) && len(m.plane.Methods(withKind(path, "logs"))) > 0:
		if m.gateway.introduce(w, r) {
			m.plane.ServeHTTP(w, belowLogs(r))
		}
	default:
		m.plane.ServeHTTP(w, r)
	}
}

// authenticate has the control plane check the credential. Failed logins are thus limited by the caller's
// address and audited as on the other routes, and cost the brokers nothing.
func (m *Management) authenticate(c *call) error {
	err := m.plane.Authenticate(c.r, c.operation, c.id)
	if errors.Is(err, code.Overloaded) {
		c.w.Header().Set("Connection", "close") // a crowd with stale keys would use up the server's connections
	}
	return err
}

func (m *Management) tokenSource(apiKey string) client.TokenSource {
	return func(ctx context.Context) (string, time.Time, error) {
		token, expires, err := m.plane.ExchangeKey(ctx, apiKey)
		return token, expires, refusedExchange(err)
	}
}
