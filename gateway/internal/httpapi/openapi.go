// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"net/http"
	"reflect"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// LogPath names a log. It is exported because the library ignores unexported embedded types.
type LogPath struct {
	Tenant    string `path:"tenant" doc:"Name of the tenant" example:"default"`
	Namespace string `path:"namespace" doc:"Name of the namespace" example:"default"`
	Name      string `path:"name" doc:"Name of the stream, cache or queue"`
}

// duration is a parameter such as "30s" or "7d".
type duration struct{ value time.Duration }

func (d *duration) UnmarshalText(text []byte) (err error) {
	d.value, err = control.ParseDuration(string(text))
	return err
}

func apiConfig() huma.Config {
	cfg := huma.DefaultConfig("Margay control plane", "v1") // generators name packages after the title
	cfg.OpenAPIPath, cfg.DocsPath, cfg.SchemasPath, cfg.CreateHooks = "", "", "", nil
	cfg.RejectUnknownQueryParameters = true
	cfg.Transformers = []huma.Transformer{validationProblem}
	cfg.Info.Description = "Send an API key, or a token from POST /v1/token, in the header Authorization: Bearer CREDENTIAL. " +
		"The operations on records, values and messages accept bodies with Content-Encoding: gzip."
	cfg.Security = []map[string][]string{{"token": {}}}
	cfg.Components.SecuritySchemes = map[string]*huma.SecurityScheme{"token": {Type: "http", Scheme: "bearer"}}
	// The prefix keeps these schemas apart from the control plane's.
	cfg.Components.Schemas = huma.NewMapRegistry("#/components/schemas/", func(t reflect.Type, hint string) string {
		name := huma.DefaultSchemaNamer(t, hint)
		if strings.HasPrefix(name, "Problem") {
			return name
		}
		return "Gateway" + name
	})
	return cfg
}

// operation describes a route below a namespace.
type operation struct {
	id, route, tag       string // route is "METHOD /path"
	summary, description string
	needs                token.Action
	takes, returns       bodies // without returns, the status is 204
	command              bool   // it changes a group or a schedule, and takes an Idempotency-Key
	pends                bool   // it may return the same body with status 202
	manages              bool   // it carries no records, so a control plane serves it too
}

// bodies maps media types to a value of the body's type, or to a schema.
type bodies map[string]any

func rawBytes() *huma.Schema { return &huma.Schema{Type: huma.TypeString, Format: "binary"} }

func (g *Gateway) schemaOf(v any) *huma.Schema {
	if s, ok := v.(*huma.Schema); ok {
		return s
	}
	return g.api.OpenAPI().Components.Schemas.Schema(reflect.TypeOf(v), true, "")
}

func (g *Gateway) content(b bodies) map[string]*huma.MediaType {
	content := map[string]*huma.MediaType{}
	for mediaType, v := range b {
		content[mediaType] = &huma.MediaType{Schema: g.schemaOf(v)}
	}
	return content
}

// register adds an operation. The handler either responds or returns an error. Its context ends after
// requestTimeout, so a handler that waits longer uses [call.lasting].
func register[In any](g *Gateway, o operation, handle func(context.Context, *call, *In) error) {
	if g.cfg.management != nil && !o.manages {
		return
	}
	method, path, _ := strings.Cut(o.route, " ")
	op := huma.Operation{
		OperationID: o.id, Method: method, Path: "/v1/tenants/{tenant}/namespaces/{namespace}" + path,
		Tags: []string{o.tag}, Summary: o.summary, Description: o.description,
		Extensions: map[string]any{"x-permission": string(o.needs) + " on the log"},
		Responses: map[string]*huma.Response{"default": {
			Description: "A problem document (RFC 9457) with a stable code",
			Content:     g.content(bodies{control.ProblemType: control.ProblemDocument{}}),
		}},
	}
	if o.command {
		op.Parameters = append(op.Parameters, commandKeyParameter())
		handle = withCommandKey(handle)
	}
	if o.takes != nil {
		op.RequestBody = &huma.RequestBody{Content: g.content(o.takes)}
	}
	if o.returns != nil {
		op.Responses["200"] = &huma.Response{Content: g.content(o.returns)}
	} else {
		op.DefaultStatus = http.StatusNoContent
	}
	if o.pends {
		op.Responses["202"] = &huma.Response{Description: "The call is pending", Content: op.Responses["200"].Content}
	}
	huma.Register(g.api, op, func(ctx context.Context, in *In) (*huma.StreamResponse, error) {
		return &huma.StreamResponse{Body: func(huma.Context) {
			ctx, cancel := context.WithTimeout(ctx, requestTimeout)
			defer cancel()
			c := callOf(ctx)
			if err := handle(ctx, c, in); err != nil {
				c.fail(err)
			}
		}}, nil
	})
	for _, unused := range []string{"GatewayErrorModel", "GatewayErrorDetail"} { // added by the library
		delete(g.api.OpenAPI().Components.Schemas.Map(), unused)
	}
}

// lasting returns a context that ends when the caller disconnects or the gateway stops.
func (c *call) lasting() (context.Context, context.CancelFunc) {
	return until(c.r.Context(), c.g.stopping)
}

// features names what the gateway supports. The gateway's reference defines each.
const features = "sequences,jobs,schedules,fences,expiry,commands,at,ids,purge,ensure,all-schedules,dedup-key,calls," +
	"error-replies,reply-within,unbegun,keep-alive,starts,patch,initial-ttl,strict-starts,throttles,job-list,values"

type featureList struct {
	Features []string `json:"features" nullable:"false" doc:"Ignore the names that you do not know"`
}

// registerFeatures adds the only route that needs neither a credential nor a log.
func (g *Gateway) registerFeatures() {
	g.api.OpenAPI().AddOperation(&huma.Operation{
		OperationID: "list-features", Method: http.MethodGet, Path: control.FeaturesPath, Tags: []string{"records"},
		Summary: "List what this gateway supports", Security: []map[string][]string{{}},
		Extensions: map[string]any{"x-permission": "none"},
		Responses:  map[string]*huma.Response{"200": {Description: "OK", Content: g.content(bodies{jsonType: featureList{}})}},
	})
	g.router.Get(control.FeaturesPath, func(_ http.ResponseWriter, r *http.Request) {
		_ = callOf(r.Context()).ok(featureList{strings.Split(features, ",")}) // the list always encodes
	})
}
