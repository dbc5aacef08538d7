// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"encoding/base64"
	"errors"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const namespacePath = "/v1/tenants/{tenant}/namespaces/{namespace}"

// The library fills in embedded structs only if they are exported.

// NamespaceInput is the path of a collection.
type NamespaceInput struct {
	Tenant    string `path:"tenant" doc:"Tenant" example:"default"`
	Namespace string `path:"namespace" doc:"Namespace" example:"default"`
}

// LogInput is the path of a log.
type LogInput struct {
	NamespaceInput
	Name string `path:"name" doc:"Name" example:"orders"`
}

func (in *LogInput) key() catalog.Name {
	return catalog.Name{Tenant: in.Tenant, Namespace: in.Namespace, Name: in.Name}
}

type createInput[Spec any] struct {
	NamespaceInput
	Body Spec
}

type listInput struct {
	NamespaceInput
	PageInput
}

type updateInput[T any] struct {
	LogInput
	Precondition
	NoneMatch
	Body T
}

type conditionalInput struct {
	LogInput
	Precondition
	NoneMatch
}

type logOutput[Doc any] struct {
	ETag string `header:"ETag" doc:"Identifies this version"`
	Body Doc
}

type getOutput[Doc any] struct {
	Status int
	ETag   string `header:"ETag" doc:"Identifies this version"`
	Body   Doc
}

type createOutput[Doc any] struct {
	ETag     string `header:"ETag" doc:"Identifies this version"`
	Location string `header:"Location" doc:"Path of the resource"`
	Body     Doc
}

// collection is the logs of one preset, with the types that its documents have.
type collection[Spec, Patch, Doc, List any] struct {
	api    *API
	preset string
	spec   func(Spec) control.LogSpec
	patch  func(Patch) control.LogPatch
	show   func(*control.Log) Doc
	list   func(items []Doc, next string) List
}

func (a *API) registerLogs() {
	collection[control.StreamSpec, control.StreamPatch, control.Stream, control.StreamList]{
		api: a, preset: control.PresetStream,
		spec:  func(s control.StreamSpec) control.LogSpec { return control.LogSpec(s) },
		patch: func(p control.StreamPatch) control.LogPatch { return control.LogPatch(p) },
		show:  control.NewStream,
		list: func(items []control.Stream, next string) control.StreamList {
			return control.StreamList{Items: items, Next: next}
		},
	}.register()
	collection[control.CacheSpec, control.CachePatch, control.Cache, control.CacheList]{
		api: a, preset: control.PresetCache,
		spec:  func(s control.CacheSpec) control.LogSpec { return control.LogSpec(s) },
		patch: func(p control.CachePatch) control.LogPatch { return control.LogPatch(p) },
		show:  control.NewCache,
		list: func(items []control.Cache, next string) control.CacheList {
			return control.CacheList{Items: items, Next: next}
		},
	}.register()
	collection[control.QueueSpec, control.QueuePatch, control.Queue, control.QueueList]{
		api: a, preset: control.PresetQueue,
		spec:  func(s control.QueueSpec) control.LogSpec { return control.LogSpec(s) },
		patch: func(p control.QueuePatch) control.LogPatch { return control.LogPatch(p) },
		show:  control.NewQueue,
		list: func(items []control.Queue, next string) control.QueueList {
			return control.QueueList{Items: items, Next: next}
		},
	}.register()
}

func (k collection[Spec, Patch, Doc, List]) register() {
	one, many := k.preset, k.preset+"s"
	tags, all := []string{many}, namespacePath+"/"+many
	path := all + "/{name}"
	a, manage := k.api, onLog(token.Manage)
	register(a, huma.Operation{
		OperationID: "list-" + many, Method: http.MethodGet, Path: all, Tags: tags, Metadata: manage,
		Summary: "List " + many, Description: "Returns those that the token may manage, in order of name.",
	}, k.listLogs)
	register(a, huma.Operation{
		OperationID: "create-" + one, Method: http.MethodPost, Path: all, DefaultStatus: http.StatusCreated, Tags: tags, Metadata: manage,
		Summary: "Create a " + one,
		Description: "Repeating a request returns the same " + one + ". If it exists and a setting in the body differs, the error is already_exists and lists the differences. " +
			"Streams, caches and queues share the names of a namespace.",
	}, k.create)
	register(a, huma.Operation{
		OperationID: "set-" + one, Method: http.MethodPut, Path: path, Tags: tags, Metadata: manage,
		Summary:     "Create a " + one + ", or replace its settings",
		Description: "Omitted settings return to their defaults, except shards, replicas, storage, keep, tiered, partitioner, unmatched and those of Kafka.",
	}, k.set)
	register(a, huma.Operation{
		OperationID: "get-" + one, Method: http.MethodGet, Path: path, Tags: tags, Metadata: orBackup(manage), Summary: "Get a " + one,
	}, k.get)
	register(a, huma.Operation{
		OperationID: "update-" + one, Method: http.MethodPatch, Path: path, Tags: tags, Metadata: manage,
		Summary: "Change a " + one, Description: "Changes only the settings in the body. With Content-Type: application/merge-patch+json, null restores a setting's default.",
	}, k.update)
	register(a, huma.Operation{
		OperationID: "delete-" + one, Method: http.MethodDelete, Path: path, DefaultStatus: http.StatusNoContent, Tags: tags, Metadata: manage,
		Summary: "Delete a " + one, Description: "Also deletes its records. A later log of the same name has a new id and starts empty.",
	}, k.remove)
}

func (k collection[Spec, Patch, Doc, List]) create(ctx context.Context, in *createInput[Spec]) (*createOutput[Doc], error) {
	spec := k.spec(in.Body)
	claims := claimsOf(ctx)
	if spec.KafkaName != nil {
		if spec.Name == *spec.KafkaName {
			spec.Name = control.StoredName(spec.Name)
		}
		log := control.FullName(in.Tenant, in.Namespace, spec.Name)
		claims = claims.Naming(log, control.RealName(log, *spec.KafkaName))
	}
	of(ctx).creates(spec.Name)
	// An invalid name is reported with the other validation errors, and needs no permission check.
	if control.ValidName(spec.Name) {
		manage := permission{actions: []token.Action{token.Manage}}
		if err := manage.check(claims, in.Tenant, in.Namespace, spec.Name); err != nil {
			return nil, err
		}
	}
	l, _, err := k.api.cfg.Logs.Create(ctx, k.preset, in.Tenant, in.Namespace, spec)
	if err != nil {
		return nil, err
	}
	namespace := strings.NewReplacer("{tenant}", l.Tenant, "{namespace}", l.Namespace).Replace(namespacePath)
	return &createOutput[Doc]{ETag: control.ETag(l.Version), Location: namespace + "/" + k.preset + "s/" + l.Name, Body: k.show(&l)}, nil
}

func (k collection[Spec, Patch, Doc, List]) set(ctx context.Context, in *updateInput[Spec]) (*logOutput[Doc], error) {
	spec := k.spec(in.Body)
	if control.StoredName(spec.Name) != in.Name {
		return nil, code.New(code.BadRequest, "the body names %.100q, and the path %q", spec.Name, in.Name)
	}
	// As in a POST, only kafka_name lets a name that is invalid here create a log.
	if _, err := k.api.cfg.Logs.Get(ctx, k.preset, in.key()); err == nil || spec.KafkaName != nil {
		spec.Name = in.Name
	}
	l, err := k.api.cfg.Logs.Set(ctx, k.preset, in.Tenant, in.Namespace, spec, of(ctx).evaluateVersion)
	if err != nil {
		return nil, err
	}
	return &logOutput[Doc]{ETag: control.ETag(l.Version), Body: k.show(&l)}, nil
}

func (k collection[Spec, Patch, Doc, List]) get(ctx context.Context, in *conditionalInput) (*getOutput[Doc], error) {
	l, err := k.api.cfg.Logs.Get(ctx, k.preset, in.key())
	if err != nil {
		return nil, err
	}
	out := &getOutput[Doc]{Status: http.StatusOK, ETag: control.ETag(l.Version), Body: k.show(&l)}
	if err := of(ctx).evaluate(out.ETag); errors.Is(err, errNotModified) {
		out.Status = http.StatusNotModified
	} else if err != nil {
		return nil, err
	}
	return out, nil
}

// listLogs skips the logs that the token may not manage.
func (k collection[Spec, Patch, Doc, List]) listLogs(ctx context.Context, in *listInput) (*payload[List], error) {
	after, err := parseCursor(in.Cursor)
	if err != nil {
		return nil, err
	}
	claims := claimsOf(ctx)
	q := catalog.Query{
		Class:  catalog.Class(k.preset),
		Prefix: control.FullName(in.Tenant, in.Namespace, ""),
		Match:  func(log string) bool { return claims.Allows(token.Manage, log) },
	}
	page, err := k.api.cfg.Logs.List(ctx, q, q.Prefix+after, in.Limit+1)
	if err != nil {
		return nil, err
	}
	next := ""
	if len(page) > in.Limit {
		page = page[:in.Limit]
		next = cursor(page[in.Limit-1].Name)
	}
	items := make([]Doc, len(page))
	for i := range page {
		items[i] = k.show(&page[i])
	}
	return &payload[List]{Body: k.list(items, next)}, nil
}

func (k collection[Spec, Patch, Doc, List]) update(ctx context.Context, in *updateInput[Patch]) (*logOutput[Doc], error) {
	var l control.Log
	err := k.api.conditionally(ctx, k.preset, in.key(), func(current *control.Log) error {
		patch := k.patch(in.Body)
		err := patch.Reset(current, of(ctx).resets)
		if err == nil {
			l, err = k.api.cfg.Logs.Update(ctx, k.preset, in.key(), current.Version, patch)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return &logOutput[Doc]{ETag: control.ETag(l.Version), Body: k.show(&l)}, nil
}

func (k collection[Spec, Patch, Doc, List]) remove(ctx context.Context, in *conditionalInput) (*struct{}, error) {
	return nil, k.api.conditionally(ctx, k.preset, in.key(), func(current *control.Log) error {
		return k.api.cfg.Logs.Delete(ctx, k.preset, in.key(), current.Version)
	})
}

func cursor(name string) string { return base64.RawURLEncoding.EncodeToString([]byte(name)) }

func parseCursor(s string) (string, error) {
	if s == "" {
		return "", nil
	}
	b, err := base64.RawURLEncoding.DecodeString(s)
	if err != nil || !control.ValidName(string(b)) {
		return "", errInvalidCursor()
	}
	return string(b), nil
}
