// SPDX-License-Identifier: Apache-2.0

// Package gateway serves streams, caches and queues over HTTP, together with the web console. It
// uses the public Go client and has no credential of its own: brokers authorize each request with
// the caller's token or API key.
//
// The package exists for the margay binary. Applications call the HTTP API.
//
// This package is not an API: it changes freely between releases.
package gateway

import (
	"cmp"
	"context"
	"crypto/x509"
	"net/http"
	"net/url"

	"margay.dev/gateway/internal/console"
	"margay.dev/gateway/internal/httpapi"
	"margay.dev/internal/httpserver"
	"margay.dev/schemas/rest"
	"margay.dev/wire/control"
)

// The defaults of [Config].
const (
	DefaultMaxClients = httpapi.DefaultMaxClients
	DefaultMaxReaders = httpapi.DefaultMaxReaders
	DefaultBodyMemory = httpapi.DefaultBodyMemory
)

// LinkLife is how long a link from [RequestLink] can be used.
const LinkLife = console.LinkLife

type (
	// Config configures a gateway. Brokers and ControlPlanes are required.
	Config = httpapi.Config
	// Gateway translates HTTP requests to calls of the Go client. It is safe for concurrent use.
	Gateway = httpapi.Gateway
	// Server runs a gateway on its own listener, with probes and metrics.
	Server = httpapi.Server
	// ManagementConfig configures a [Management].
	ManagementConfig = httpapi.ManagementConfig
	// Management adds to a control plane the operations that manage a log, such as a purge.
	Management = httpapi.Management
)

// New returns a gateway and the handler of its routes, the console's and the control plane's. If
// controlPlane is nil, the control plane's routes are forwarded to cfg.ControlPlanes. The gateway
// connects to nothing until the first request.
func New(cfg Config, controlPlane http.Handler, proxies httpserver.Proxies) (*Gateway, http.Handler, error) {
	var err error
	if controlPlane == nil {
		if controlPlane, err = console.NewProxy(cfg.ControlPlanes, cfg.CA, cfg.Logger); err != nil {
			return nil, nil, err
		}
	}
	registry, err := openRegistry(cfg)
	if err != nil {
		return nil, nil, err
	}
	g, err := httpapi.New(cfg)
	if err != nil {
		return nil, nil, err
	}
	return g, proxies.Handler(console.New(g.Handler(controlPlane), registry)), nil
}

// NewManagement returns a handler that passes all other requests to controlPlane. The caller must
// close it.
func NewManagement(cfg ManagementConfig, controlPlane httpapi.ControlPlane) *Management {
	return httpapi.NewManagement(cfg, controlPlane)
}

// openRegistry returns the console's registry. It needs no closing, because idle connections expire.
func openRegistry(cfg Config) (console.Registry, error) {
	r := cfg.SchemaRegistry
	if r == nil {
		return console.Registry{}, nil
	}
	settings := rest.Config{URL: r.URL, Builtin: r.Builtin, CA: []byte(r.CA)}
	if r.Builtin {
		settings.CA, settings.ServerName = cfg.CA, cfg.ServerName
	}
	client, err := rest.New(settings)
	return console.Registry{Client: client, Tenant: cmp.Or(cfg.RegistryTenant, control.DefaultTenant)}, err
}

// ParseAddress parses the URL of a gateway. It refuses one that would expose a credential.
func ParseAddress(address string) (*url.URL, error) { return console.ParseAddress(address) }

// RequestLink returns a URL that signs a browser in to the console once, with the rights of the
// credential. If roots is nil, it trusts the system's. It follows no redirects.
func RequestLink(ctx context.Context, base *url.URL, roots *x509.CertPool, credential string) (string, error) {
	return console.RequestLink(ctx, base, roots, credential)
}
