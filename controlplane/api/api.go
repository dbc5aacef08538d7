// SPDX-License-Identifier: Apache-2.0

// Package api serves the control plane's REST API and the OpenAPI document generated from its
// handlers. Every request needs a token or an API key, except for the token exchange, the public
// keys and the documentation.
//
// This package is not an API: it changes freely between releases.
package api

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humachi"
	"github.com/go-chi/chi/v5"

	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/controlplane/internal/history"
	"margay.dev/controlplane/internal/invite"
	"margay.dev/controlplane/internal/logs"
	"margay.dev/controlplane/internal/rotation"
	"margay.dev/controlplane/internal/tenancy"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// maxBody bounds a request's body, in bytes; maxPath its path.
const (
	maxBody = 64 << 10
	maxPath = 2 << 10
)

// OpenAPIPath is where the description of the API is.
const OpenAPIPath = "/openapi.json"

// Config holds the API's dependencies. Logs, Issuer, Wall and Logger are required.
type Config struct {
	// Export returns the catalog for a backup. It may be nil.
	Export func(context.Context) (control.CatalogExport, error)

	Logs    *logs.Service
	Issuer  *identity.Issuer
	Wall    func() time.Time
	Logger  *slog.Logger
	Level   *slog.LevelVar           // level of Logger; nil: there is no operation to change it
	Status  func() control.Status    // status of the node; nil: there is no operation to ask
	Cluster *coordinator.Coordinator // if nil, nodes, shards, events and orphans are not served

	// DataPlane is optional. Without it, groups, cursors and connections are not served.
	DataPlane DataPlane
	Tenancy   *tenancy.Service // if nil, tenants, keys, quotas and the audit log are not served

	Invitations *invite.Service // if nil, invitations are not served
	// Members returns the host:port of each joined node's instance and of each broker. It may be nil.
	Members func() (instances, brokers []string)

	Rotation *rotation.Service // if nil, a rotation of the CA is refused
	// CA returns the PEM certificates that each token lists, or "". It may be nil.
	CA func() string

	// Identity returns the cluster's identity. If it is nil, there is no operation to ask.
	Identity func() control.ClusterIdentity

	Gateways []string // URLs for [control.GatewaysHeader]; if empty, the header is omitted
}

// API is the HTTP handler.
type API struct {
	cfg     Config
	logins  *limiter
	router  *chi.Mux
	huma    huma.API
	served  http.Handler
	data    dataRoutes // zero without a data plane
	kafka   kafkaRoutes
	schemas schemaSurvey
	history history.Recorder

	standings       atomic.Pointer[standings] // nil unless the latest sample had many logs
	rankedLogs      rankings[control.LogSummary, struct{}]
	rankedShards    rankings[control.ShardDocument, struct{}]
	rankedConsumers rankings[control.ConsumerLag, consumerSummary]

	rankedProcessors rankings[control.ProcessorSummary, []string] // the summary names the incomplete caches

	refusals  *limiter        // limits the refusals that were confirmed with the database
	refreshes *pacedRefreshes // for the addresses that refusals limits
}

// New makes the API.
func New(cfg Config) *API {
	a := &API{cfg: cfg, logins: newLimiter(), refusals: newLimiter(), refreshes: newPacedRefreshes(), router: chi.NewMux()}
	a.router.NotFound(a.notFound)
	a.router.MethodNotAllowed(a.methodNotAllowed)
	a.huma = humachi.New(a.router, a.config())
	a.huma.UseMiddleware(a.audit, a.authenticate, a.prepare)
	a.registerTokens()
	if cfg.Identity != nil {
		a.registerIdentity()
	}
	a.registerLogs()
	a.registerTenancy()
	a.registerLogLevel()
	a.registerExport()
	a.registerStatus()
	a.registerCluster()
	a.registerInvitations()
	a.registerCA()
	a.registerDataPlane()
	// The library also registers its own error model, which nothing refers to.
	delete(a.huma.OpenAPI().Components.Schemas.Map(), "ErrorModel")
	a.registerDocuments()
	a.served = a.surround(a.router)
	return a
}

// ServeHTTP serves one request.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) { a.served.ServeHTTP(w, r) }

func (a *API) config() huma.Config {
	cfg := huma.DefaultConfig("Margay control plane", "v1")
	cfg.OpenAPIPath, cfg.DocsPath, cfg.SchemasPath = "", "", "" // served above; the library's page would load a script from a CDN
	cfg.CreateHooks = nil                                       // no $schema in bodies
	cfg.RejectUnknownQueryParameters = true
	cfg.Formats = map[string]huma.Format{"application/json": strictJSON(), "json": strictJSON()}
	cfg.Transformers = []huma.Transformer{a.problems, emptyLists}
	cfg.Info.Description = introduction
	cfg.Components.SecuritySchemes = map[string]*huma.SecurityScheme{"token": {Type: "http", Scheme: "bearer", BearerFormat: "JWT"}}
	cfg.Security = []map[string][]string{{"token": {}}}
	cfg.OnAddOperation = []huma.AddOpFunc{describe}
	return cfg
}

// register adds an operation with the settings that all share, and converts its handler's errors to
// problem documents. Unless it declares a [permission] or is [open], an operation is for operators only.
func register[In, Out any](a *API, op huma.Operation, handler func(context.Context, *In) (*Out, error)) {
	problem := a.huma.OpenAPI().Components.Schemas.Schema(reflect.TypeFor[control.ProblemDocument](), true, "")
	op.Responses = map[string]*huma.Response{"default": {
		Description: "A problem document (RFC 9457) with a stable code",
		Content:     map[string]*huma.MediaType{control.ProblemType: {Schema: problem}},
	}}
	op.MaxBodyBytes = cmp.Or(op.MaxBodyBytes, maxBody)
	huma.Register(a.huma, op, func(ctx context.Context, in *In) (*Out, error) {
		out, err := handler(ctx, in)
		if _, converted := errors.AsType[*failure](err); err != nil && !converted {
			return nil, a.fail(ctx, err)
		}
		return out, err
	})
}

// Methods returns the methods that the API serves at an escaped path.
func (a *API) Methods(path string) (allowed []string) {
	for _, m := range []string{http.MethodDelete, http.MethodGet, http.MethodPatch, http.MethodPost, http.MethodPut} {
		if a.router.Match(chi.NewRouteContext(), m, path) {
			if allowed = append(allowed, m); m == http.MethodGet {
				allowed = append(allowed, http.MethodHead)
			}
		}
	}
	return allowed
}

func (a *API) methodNotAllowed(w http.ResponseWriter, r *http.Request) {
	allowed := a.Methods(cmp.Or(r.URL.RawPath, r.URL.Path))
	w.Header().Set("Allow", strings.Join(allowed, ", "))
	p := control.NewProblem(code.New(code.Unsupported, "method not allowed for this path: use %s", strings.Join(allowed, " or ")), requestID(r.Context()))
	p.Status, p.Title = http.StatusMethodNotAllowed, http.StatusText(http.StatusMethodNotAllowed)
	p.Remedy = "use one of the methods in the Allow header"
	writeProblem(w, p)
}

// Routes lists what the router serves, as "METHOD /path".
func (a *API) Routes() ([]string, error) {
	routes := map[string]bool{}
	err := chi.Walk(a.router, func(method, route string, _ http.Handler, _ ...func(http.Handler) http.Handler) error {
		routes[method+" "+route] = true
		return nil
	})
	return slices.Sorted(maps.Keys(routes)), err
}
