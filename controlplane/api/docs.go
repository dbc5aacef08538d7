// SPDX-License-Identifier: Apache-2.0

package api

import (
	"bytes"
	"cmp"
	_ "embed"
	"html/template"
	"maps"
	"net/http"
	"path"
	"slices"
	"sync"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/control"
)

const docsPath = "/docs"

//go:embed docs.html
var docsTemplate string

// describe completes the description of an operation as it is registered.
func describe(api *huma.OpenAPI, op *huma.Operation) {
	op.Extensions = map[string]any{permissionKey: permissionOf(op).String()}
	if isOpen(op) {
		op.Extensions[permissionKey] = "none"
	}
	if op.RequestBody != nil {
		for _, content := range op.RequestBody.Content {
			forbidNull(api.Components.Schemas, content.Schema)
		}
	}
}

// forbidNull makes a request's schema agree with [strictJSON]. The library marks lists as nullable,
// and a generated client would then send null for those that it leaves out.
func forbidNull(registry huma.Registry, s *huma.Schema) {
	if s == nil {
		return
	}
	if s.Ref != "" {
		s = registry.SchemaFromRef(s.Ref)
	}
	s.Nullable = false
	forbidNull(registry, s.Items)
	for _, field := range s.Properties {
		forbidNull(registry, field)
	}
}

// registerDocuments serves the OpenAPI document, and a page made from it that needs no script and
// loads nothing. Both are rendered on first use.
func (a *API) registerDocuments() {
	document := func(mediaType string, render func() ([]byte, error)) http.HandlerFunc {
		render = sync.OnceValues(render)
		return func(w http.ResponseWriter, r *http.Request) {
			body, err := render()
			if err != nil {
				a.cfg.Logger.Error("cannot describe the API", "request", requestID(r.Context()), "error", err)
				writeProblem(w, control.NewProblem(internal(), requestID(r.Context())))
				return
			}
			w.Header().Set("Content-Type", mediaType)
			w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'")
			_, _ = w.Write(body) // fails only if the caller has disconnected
		}
	}
	a.router.Get(OpenAPIPath, document(jsonType, a.huma.OpenAPI().MarshalJSON))
	a.router.Get(docsPath, document("text/html; charset=utf-8", a.renderDocs))
}

func (a *API) renderDocs() ([]byte, error) {
	api := a.huma.OpenAPI()
	sections := map[string][]*huma.Operation{}
	for _, name := range slices.Sorted(maps.Keys(api.Paths)) {
		item := api.Paths[name]
		for _, op := range []*huma.Operation{item.Get, item.Post, item.Put, item.Patch, item.Delete} {
			if op != nil {
				tag := cmp.Or(cmp.Or(op.Tags...), "other")
				sections[tag] = append(sections[tag], op)
			}
		}
	}
	page, err := template.New("docs").Funcs(template.FuncMap{
		"base": path.Base, "has": slices.Contains[[]string], "resolve": api.Components.Schemas.SchemaFromRef,
	}).Parse(docsTemplate)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err = page.Execute(&b, map[string]any{"Info": api.Info, "Sections": sections, "Schemas": api.Components.Schemas.Map()})
	return b.Bytes(), err
}
