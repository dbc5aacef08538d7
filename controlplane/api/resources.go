// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"errors"
	"net/http"
	"path"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/controlplane/internal/tenancy"
	"margay.dev/wire/control"
)

// route describes an operation whose handler reads path parameters from its [request].
type route struct {
	id, method, path string
	tag, summary     string
	needs            map[string]any // nil admits only operators
	status           int            // HTTP status of a success, if not 200 or 204
	maxBody          int64          // if not the default
}

// serve registers a route.
func serve[In, Out any](a *API, r route, handler func(context.Context, *In) (*Out, error)) {
	summary, description, _ := strings.Cut(r.summary, ". ")
	op := huma.Operation{
		OperationID: r.id, Method: r.method, Path: r.path, Tags: []string{r.tag}, Metadata: r.needs,
		Summary: summary, Description: description, DefaultStatus: r.status, MaxBodyBytes: r.maxBody,
	}
	for level := range strings.SplitSeq(r.path, "/") {
		if name := strings.Trim(level, "{}"); name != level {
			op.Parameters = append(op.Parameters, &huma.Param{Name: name, In: "path", Required: true, Schema: &huma.Schema{Type: huma.TypeString}})
		}
	}
	register(a, op, handler)
}

// payload is an input or output with nothing but a body.
type payload[T any] struct{ Body T }

func respond[T any](body T, err error) (*payload[T], error) { return &payload[T]{body}, err }

// PageInput selects a page of a listing.
type PageInput struct {
	Cursor string `query:"cursor" doc:"The next field of the previous page" maxLength:"1200"`
	Limit  int    `query:"limit" doc:"Entries per page" minimum:"1" maximum:"1000" default:"100"`
}

type conditions struct {
	Precondition
	NoneMatch
}

type replaceInput[Spec any] struct {
	Precondition
	NoneMatch
	Body Spec
}

type tagged interface{ ETag() string }

// conditionalGet responds with a document, unless the request's preconditions rule that out.
func conditionalGet[Doc tagged](ctx context.Context, doc Doc, err error) (*getOutput[Doc], error) {
	out := &getOutput[Doc]{Status: http.StatusOK, ETag: doc.ETag(), Body: doc}
	if err == nil {
		err = of(ctx).evaluate(out.ETag)
	}
	if errors.Is(err, errNotModified) {
		out.Status, err = http.StatusNotModified, nil
	}
	return out, err
}

// resourceStore holds one kind of resource; see [tenancy.Collection].
type resourceStore[Spec, Doc any] interface {
	NameOf(Spec) string
	List(ctx context.Context, tenant, after string, limit int) (control.Page[Doc], error)
	Create(ctx context.Context, tenant string, spec Spec) (Doc, error)
	Get(ctx context.Context, tenant, name string) (Doc, error)
	Delete(ctx context.Context, tenant, name string, cond tenancy.Condition) error
}

// resources serves a collection of named resources.
type resources[Spec any, Doc tagged] struct {
	store        resourceStore[Spec, Doc]
	kind, parent string
	read, write  map[string]any // permissions
	// Descriptions of the operations.
	onCreate, onReplace, onDelete string
	// replace is nil if the resources are immutable.
	replace func(ctx context.Context, tenant, name string, cond tenancy.Condition, spec Spec) (Doc, error)
	// warn, if set, adds warnings to the document of a resource that was created or replaced.
	warn func(context.Context, *Doc)
}

func (r resources[Spec, Doc]) register(a *API) {
	many := r.kind + "s"
	all := r.parent + "/" + many
	one := func(verb, method, description string, needs map[string]any) route {
		return route{
			id: strings.ToLower(verb) + "-" + r.kind, method: method, path: all + "/{" + r.kind + "}",
			tag: many, summary: verb + " a " + r.kind + ". " + description, needs: needs,
		}
	}
	create := one("Create", http.MethodPost, r.onCreate, r.write)
	create.path, create.status = all, http.StatusCreated
	serve(a, create, r.create)
	serve(a, route{id: "list-" + many, method: http.MethodGet, path: all, tag: many, summary: "List " + many, needs: r.read}, r.list)
	serve(a, one("Get", http.MethodGet, "", onTenant()), r.get)
	serve(a, one("Delete", http.MethodDelete, r.onDelete, r.write), r.remove)
	if r.replace != nil {
		serve(a, one("Replace", http.MethodPut, r.onReplace, r.write), r.put)
	}
}

// owner returns the tenant that the collection belongs to, or "" for the tenants themselves.
func (r resources[Spec, Doc]) owner(ctx context.Context) string {
	if r.parent != tenantPath {
		return ""
	}
	return of(ctx).param("tenant")
}

func (r resources[Spec, Doc]) list(ctx context.Context, in *PageInput) (*payload[control.Page[Doc]], error) {
	after, err := parseCursor(in.Cursor)
	if err != nil {
		return nil, err
	}
	page, err := r.store.List(ctx, r.owner(ctx), after, in.Limit)
	page.Next = cursor(page.Next)
	return respond(page, err)
}

func (r resources[Spec, Doc]) create(ctx context.Context, in *payload[Spec]) (*createOutput[Doc], error) {
	tenant, name := r.owner(ctx), r.store.NameOf(in.Body)
	of(ctx).creates(name)
	doc, err := r.store.Create(ctx, tenant, in.Body)
	if err == nil && r.warn != nil {
		r.warn(ctx, &doc)
	}
	location := path.Join(strings.Replace(r.parent, "{tenant}", tenant, 1), r.kind+"s", name)
	return &createOutput[Doc]{ETag: doc.ETag(), Location: location, Body: doc}, err
}

func (r resources[Spec, Doc]) get(ctx context.Context, _ *conditions) (*getOutput[Doc], error) {
	doc, err := r.store.Get(ctx, r.owner(ctx), of(ctx).param(r.kind))
	return conditionalGet(ctx, doc, err)
}

func (r resources[Spec, Doc]) put(ctx context.Context, in *replaceInput[Spec]) (*logOutput[Doc], error) {
	doc, err := r.replace(ctx, r.owner(ctx), of(ctx).param(r.kind), of(ctx).evaluate, in.Body)
	if err == nil && r.warn != nil {
		r.warn(ctx, &doc)
	}
	return &logOutput[Doc]{ETag: doc.ETag(), Body: doc}, err
}

func (r resources[Spec, Doc]) remove(ctx context.Context, _ *conditions) (*struct{}, error) {
	return nil, r.store.Delete(ctx, r.owner(ctx), of(ctx).param(r.kind), of(ctx).evaluate)
}
