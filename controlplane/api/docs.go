// SPDX-License-Identifier: Apache-2.0

package api

import (
	"bytes"
	"cmp"
	_ "embed"
	"encoding/json"
	"html/template"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/internal/openapi"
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
	a.router.Get(OpenAPIPath, document(jsonType, a.renderOpenAPI))
	a.router.Get(docsPath, document("text/html; charset=utf-8", a.renderDocs))
}

func (a *API) renderOpenAPI() ([]byte, error) {
	document, err := a.huma.OpenAPI().MarshalJSON()
	if err != nil {
		return nil, err
	}
	return openapi.Refine(document, settingEnums())
}

// settingEnums returns the values of a log's settings. They are no tags of the fields, because the library
// would then replace the errors that list all faults with their reasons.
func settingEnums() openapi.Enums {
	settings := map[string][]string{
		"ack":         {control.AckLeader, control.AckQuorum},
		"min_ack":     {control.AckNone, control.AckLeader, control.AckQuorum},
		"fsync":       {control.FsyncAlways, control.FsyncInterval, control.FsyncNever},
		"storage":     {control.StorageDisk, control.StorageMemory},
		"keep":        {control.KeepAll, control.KeepNewest, control.KeepUnsettled},
		"on_full":     {control.OnFullRefuse, control.OnFullDropOldest},
		"partitioner": {control.PartitionerXXH64, control.PartitionerMurmur2},
		"unmatched":   {control.UnmatchedKeep, control.UnmatchedRefuse, control.UnmatchedDrop},
	}
	enums := openapi.Enums{"LogSpec": settings, "LogManifest": settings, "LogDocument": settings}
	for _, preset := range []string{"Stream", "Cache", "Queue"} {
		for _, suffix := range []string{"", "Spec", "Patch"} {
			enums[preset+suffix] = settings
		}
	}
	return enums
}

func (a *API) renderDocs() ([]byte, error) {
	document, err := a.renderOpenAPI()
	if err != nil {
		return nil, err
	}
	return RenderDocs(document)
}

// docsOperation and docsSchema hold the parts of an OpenAPI document that the page shows.
type docsOperation struct {
	Method, Path                      string
	OperationID, Summary, Description string
	Permission                        string `json:"x-permission"`
	Tags                              []string
	Parameters                        []struct {
		Name, In, Description string
		Schema                *docsSchema
	}
	RequestBody *docsBody
	Responses   map[string]docsBody
}

type docsBody struct {
	Description string
	Content     map[string]struct{ Schema *docsSchema }
}

type docsSchema struct {
	Ref                 string `json:"$ref"`
	Types               any    `json:"type"`
	Format, Description string
	Items               *docsSchema
	OneOf               []*docsSchema
	Properties          map[string]*docsSchema
	Required            []string
}

// Type returns the schema's type, without the "null" that may follow it.
func (s *docsSchema) Type() any {
	if list, ok := s.Types.([]any); ok && len(list) > 0 {
		return list[0]
	}
	return s.Types
}

// RenderDocs returns the HTML page for an OpenAPI document.
func RenderDocs(document []byte) ([]byte, error) {
	var api struct {
		Info       struct{ Title, Description string }
		Paths      map[string]map[string]*docsOperation
		Components struct{ Schemas map[string]*docsSchema }
	}
	if err := json.Unmarshal(document, &api); err != nil {
		return nil, err
	}
	sections := map[string][]*docsOperation{}
	for _, name := range slices.Sorted(maps.Keys(api.Paths)) {
		for _, method := range []string{"get", "post", "put", "patch", "delete"} {
			if op := api.Paths[name][method]; op != nil {
				op.Method, op.Path = strings.ToUpper(method), name
				tag := cmp.Or(cmp.Or(op.Tags...), "other")
				sections[tag] = append(sections[tag], op)
			}
		}
	}
	page, err := template.New("docs").Funcs(template.FuncMap{
		"base": path.Base, "has": slices.Contains[[]string],
		"resolve": func(ref string) *docsSchema { return api.Components.Schemas[path.Base(ref)] },
	}).Parse(docsTemplate)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err = page.Execute(&b, map[string]any{"Info": api.Info, "Sections": sections, "Schemas": api.Components.Schemas})
	return b.Bytes(), err
}

// The texts in this file let an operator work from the OpenAPI document alone.

const introduction = "Send an API key, or a token from POST /v1/token, in the header Authorization: Bearer CREDENTIAL. " +
	"x-permission names the grant that an operation needs; an operator has manage on */*/*. " +
	"A log is a stream, a cache or a queue. Durations are strings such as 30s or 7d, and sizes are numbers of bytes. " +
	"Start with get-status. create-tenant explains how to set up a tenant, and drain-node how to replace a broker."

// procedureOf returns the description of an operation on the cluster, or "" if its summary is enough.
func procedureOf(operation string) string {
	switch operation {
	case "list-nodes":
		return "A broker is down a few seconds after its last heartbeat. drain-node explains how to replace it."
	case "drain-node":
		return "It returns at once, and works for a broker that is down too, whose copies are rebuilt from the others. " +
			"To replace a broker: (1) start a broker with a new name, which registers by itself, and wait until get-node reports it up; " +
			"(2) drain the old one; (3) repeat get-drain until remaining is 0; (4) call remove-node. " +
			"The status is 409 if too few brokers would remain for a log's replicas. " +
			"A broker that starts under its old name with an empty directory needs none of this: wait until list-moves is empty."
	case "get-drain":
		return "The drain is complete once remaining is 0. Then call remove-node."
	case "remove-node", "retire-node":
		return "The copies that it still holds are lost, and rebuilt on other brokers. The status is 409 if it may be running and " +
			"holds copies, or if a shard would lose its majority; see drain-node and promote-shard."
	case "move-shard":
		return "It returns at once. The move is complete when list-moves no longer has it."
	case "promote-shard":
		return "It can lose acknowledged records. Make sure that the failed brokers are stopped or wiped. " +
			"Send {} to see what would be lost, and then force to accept that."
	}
	return ""
}
