// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/go-chi/chi/v5"

	"margay.dev/client"
	"margay.dev/gateway/internal/recorder"
	"margay.dev/internal/audit"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	// callerPath is a route of the control plane that accepts every valid credential.
	callerPath = "/v1/caller"
	// managementClients bounds the credentials that a control plane keeps connected to the brokers.
	managementClients = 128
)

// ManagementConfig configures a [Management].
type ManagementConfig struct {
	// CA holds PEM certificates that verify the brokers, in addition to the system's roots.
	CA []byte
	// NamesGateways is set if the control plane directs the Python and TypeScript clients to gateways.
	NamesGateways bool
	Logger        *slog.Logger

	transport client.Option // tests supply a simulated network
}

// Management adds to a control plane those of the gateway's operations that manage a log, such as a
// purge. It leaves out the operations that carry records. It is safe for concurrent use.
type Management struct {
	gateway       *Gateway
	plane         http.Handler // the control plane's API, in this process
	documents     *documents
	namesGateways bool
	brokers       atomic.Pointer[[]string]
}

// NewManagement returns a handler that passes all other requests to plane. It connects to nothing until
// the first request.
func NewManagement(cfg ManagementConfig, plane http.Handler) *Management {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	roots.AppendCertsFromPEM(cfg.CA)
	m := &Management{plane: plane, namesGateways: cfg.NamesGateways}
	m.SetBrokers(nil)
	own := Config{MaxClients: managementClients, Logger: cfg.Logger, Transport: cfg.transport, management: m}
	m.gateway = newGateway(own, &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: roots})
	m.gateway.api.OpenAPI().Info.Description = "" // so that the control plane's applies
	m.documents = &documents{own: m.gateway.api.OpenAPI(), next: plane}
	return m
}

// SetBrokers replaces the seed addresses. The caller must not modify the slice afterwards.
func (m *Management) SetBrokers(seeds []string) { m.brokers.Store(&seeds) }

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
		if m.gateway.introduce(w, r) && m.authenticate(w, r) {
			m.gateway.serve(w, r, path, methods)
		}
	case isQueueGroupPath(path) && m.planeServes(belowLogs(r)):
		if m.gateway.introduce(w, r) {
			m.plane.ServeHTTP(w, belowLogs(r))
		}
	default:
		m.plane.ServeHTTP(w, r)
	}
}

// planeServes reports whether the control plane has a request's path, with any method.
func (m *Management) planeServes(r *http.Request) bool {
	return m.askFor(r, http.MethodOptions, r.URL).Status != http.StatusNotFound
}

// authenticate has the control plane check the credential, and relays a refusal. Failed logins are thus
// limited by the caller's address and audited as on the other routes, and cost the brokers nothing.
func (m *Management) authenticate(w http.ResponseWriter, r *http.Request) bool {
	if r.Method == http.MethodOptions { // it only lists the methods
		return true
	}
	if id := m.operationID(r); id != "" {
		r = r.WithContext(audit.WithOperation(r.Context(), audit.Operation{ID: id, Path: r.URL.EscapedPath()}))
	}
	response := m.askFor(r, http.MethodGet, &url.URL{Path: callerPath})
	if response.Status == http.StatusOK {
		return true
	}
	maps.Copy(w.Header(), response.Header())
	w.WriteHeader(response.Status)
	_, _ = w.Write(response.Bytes()) // fails only if the caller has disconnected
	return false
}

// operationID returns the id of the gateway's operation that serves r, or "" if there is none.
func (m *Management) operationID(r *http.Request) string {
	method := r.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}
	pattern := m.gateway.router.Find(chi.NewRouteContext(), method, r.URL.EscapedPath())
	item := m.gateway.api.OpenAPI().Paths[pattern]
	if item == nil {
		return ""
	}
	op := map[string]*huma.Operation{
		http.MethodGet: item.Get, http.MethodPost: item.Post, http.MethodPut: item.Put,
		http.MethodPatch: item.Patch, http.MethodDelete: item.Delete,
	}[method]
	if op == nil {
		return ""
	}
	return op.OperationID
}

// askFor sends the control plane a request without a body, with the address and the credential of r.
func (m *Management) askFor(r *http.Request, method string, target *url.URL) *recorder.Response {
	question := r.WithContext(r.Context())
	question.Method, question.URL = method, target
	question.Body, question.ContentLength = http.NoBody, 0
	question.Header = http.Header{"Authorization": r.Header["Authorization"]}
	response := recorder.New()
	m.plane.ServeHTTP(response, question)
	return response
}

// tokenSource exchanges an API key without a connection to the control plane.
func (m *Management) tokenSource(apiKey string) client.TokenSource {
	return func(ctx context.Context) (string, time.Time, error) {
		body, err := json.Marshal(control.TokenRequest{APIKey: apiKey})
		if err != nil {
			return "", time.Time{}, err
		}
		request := &http.Request{
			Method: http.MethodPost, URL: &url.URL{Path: tokenPath}, Header: http.Header{},
			Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body)),
		}
		response := recorder.New()
		m.plane.ServeHTTP(response, request.WithContext(ctx))
		if response.Status != http.StatusOK {
			return "", time.Time{}, refusedExchange(problemOf(response))
		}
		var t control.TokenResponse
		err = json.Unmarshal(response.Bytes(), &t)
		return t.Token, t.ExpiresAt, err
	}
}

// problemOf returns the error in a failed response.
func problemOf(response *recorder.Response) error {
	var problem control.ProblemDocument
	if err := json.Unmarshal(response.Bytes(), &problem); err != nil {
		return code.New(code.Internal, "decode the control plane's response with status %d: %w", response.Status, err)
	}
	return problem.Err()
}
