// SPDX-License-Identifier: Apache-2.0

package console

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"margay.dev/internal/narrow"
	"margay.dev/schemas"
	"margay.dev/schemas/rest"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// This file serves the pages' view of a schema registry. It only reads, and only from the registry in the
// gateway's settings: no part of a request selects a host.

const (
	schemasPath = prefix + "schemas/{tenant}/{namespace}/"

	schemaMemory = 16 << 20
	// A page sends at most this much in one request. gateway/web/src/api/schemas.ts has the same limits.
	maxDecodeBody  = 2 << 20
	maxDecodeItems = 100
	// maxSubject bounds the subject of an item, which is a topic's name and a suffix.
	maxSubject = 512
	// maxShown is the length at which decoded text is truncated, in bytes.
	maxShown = 64_000
	// maxDecoding is the number of requests that decode concurrently. Each needs up to [schemas.MaxDecoded].
	maxDecoding   = 2
	decodeTimeout = 12 * time.Second
)

// Registry is the schema registry of a console.
type Registry struct {
	Client *rest.Client // nil if there is none
	// Tenant is the one whose users may read an external registry, or "*" for all. A built-in registry
	// has separate schemas for each namespace.
	Tenant string
}

type schemaRoutes struct {
	*console
	Registry
	cache    *rest.Cache
	decoding chan struct{} // one element for each request that decodes
}

// schemaHandler gets the registry as the caller may use it.
type schemaHandler func(r *http.Request, registry *rest.Client) (any, error)

func (c *console) handleSchemas(mux *http.ServeMux, registry Registry) {
	s := &schemaRoutes{c, registry, rest.NewCache(schemaMemory), make(chan struct{}, maxDecoding)}
	mux.Handle("GET "+schemasPath+"subjects", s.authorized(listSubjects))
	mux.Handle("GET "+schemasPath+"versions", s.authorized(listVersions))
	mux.Handle("GET "+schemasPath+"schema", s.authorized(showSchema))
	mux.Handle("POST "+schemasPath+"decode", s.authorized(s.decode))
}

// authorized admits a token with any grant on a log of the namespace. The registry cannot decide that: an
// external one sees only the gateway, and a cached schema needs no request.
func (s *schemaRoutes) authorized(handle schemaHandler) endpoint {
	return func(_ http.ResponseWriter, r *http.Request) (any, error) {
		tenant, namespace := r.PathValue("tenant"), r.PathValue("namespace")
		if !control.ValidName(tenant) || !control.ValidName(namespace) {
			return nil, code.New(code.BadRequest, "the tenant and the namespace must be names of %s", control.NameRule)
		}
		credential, _ := control.BearerToken(r.Header.Get("Authorization"))
		if credential == "" {
			return nil, code.New(code.Unauthenticated, "a token is required")
		}
		var caller control.Caller
		if err := s.call(r, http.MethodGet, "/v1/caller", credential, nil, &caller); err != nil {
			return nil, err
		}
		some, whole := reaches(caller, tenant, namespace)
		if !some {
			return nil, code.New(code.PermissionDenied, "your key has no grant in %s/%s", tenant, namespace)
		}
		if s.Client == nil || (!s.Client.Builtin() && s.Tenant != "*" && s.Tenant != tenant) {
			return map[string]bool{"no_registry": true}, nil
		}
		// The built-in registry knows which subjects such a key may see.
		if !whole && !s.Client.Builtin() && !readsByID(r) {
			return nil, code.New(code.PermissionDenied, "your key is limited to some record keys, so it can read schemas only by their ids")
		}
		body, err := handle(r, s.Client.As(tenant+"/"+namespace, credential))
		if errors.Is(err, code.Unauthenticated) && !s.Client.Builtin() { // the page would end its session
			return nil, code.New(code.Unavailable, "%s", code.From(err).Message)
		}
		return body, err
	}
}

// readsByID reports whether a request names its schemas only by their ids.
func readsByID(r *http.Request) bool {
	route := path.Base(r.Pattern)
	return route == "decode" || (route == "schema" && r.URL.Query().Has("id"))
}

// reaches reports whether the caller has a grant on a log of the namespace, and whether one covers all of its keys.
func reaches(caller control.Caller, tenant, namespace string) (some, whole bool) {
	var claims token.Claims
	for _, text := range caller.Grants {
		if g, err := token.ParseGrant(text); err == nil {
			claims.Grants = append(claims.Grants, g)
		}
	}
	actions := []token.Action{token.Publish, token.Subscribe, token.Consume, token.Read, token.Write, token.Manage}
	some = slices.ContainsFunc(actions, func(a token.Action) bool { return claims.AllowsSome(a, tenant, namespace) })
	return some, narrow.AllowsSomeWholeLog(&claims, tenant, namespace, actions...)
}

func listSubjects(r *http.Request, registry *rest.Client) (any, error) {
	subjects, err := registry.Subjects(r.Context(), false)
	return map[string]any{"items": subjects}, err
}

// subjectOf refuses the names that would lead to another route of the registry.
func subjectOf(r *http.Request) (string, error) {
	subject := r.URL.Query().Get("subject")
	if subject == "" || subject == "." || subject == ".." {
		return "", code.New(code.BadRequest, "%q is not a subject", subject)
	}
	return subject, nil
}

func listVersions(r *http.Request, registry *rest.Client) (any, error) {
	subject, err := subjectOf(r)
	if err != nil {
		return nil, err
	}
	versions, err := registry.Versions(r.Context(), subject, false)
	if err != nil {
		return nil, err
	}
	level, _, _ := registry.Setting(r.Context(), rest.Compatibility, subject) // the login may not see settings
	return map[string]any{"items": versions, "compatibility": level}, nil
}

// showSchema returns the schema with an id, or else a subject's version. With an id, a subject selects the context.
func showSchema(r *http.Request, registry *rest.Client) (any, error) {
	query := r.URL.Query()
	if query.Has("id") {
		id, err := rest.ParseID(query.Get("id"))
		if err != nil {
			return nil, err
		}
		return registry.ByIDFor(r.Context(), id, query.Get("subject"))
	}
	subject, err := subjectOf(r)
	if err != nil {
		return nil, err
	}
	version, err := strconv.Atoi(query.Get("version"))
	if err != nil || version < 1 {
		return nil, code.New(code.BadRequest, "%.20q is not a version", query.Get("version"))
	}
	return registry.Version(r.Context(), subject, version, true)
}

// encodedItem is a key or a value, and the header that may name its schema.
type encodedItem struct {
	Data   []byte `json:"data"`
	Header []byte `json:"header"`
	// Subject is TOPIC-key or TOPIC-value. Without it, a registry with contexts would return another schema.
	Subject string `json:"subject"`
}

// decodedItem is empty if the data names no schema. JSON is a string, because a page would round large numbers.
type decodedItem struct {
	ID        string `json:"id,omitempty"`
	JSON      string `json:"json,omitempty"`
	Truncated bool   `json:"truncated,omitempty"`
	Error     string `json:"error,omitempty"`
}

func (s *schemaRoutes) decode(r *http.Request, registry *rest.Client) (any, error) {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxDecodeBody+1))
	if len(body) > maxDecodeBody {
		return nil, code.New(code.TooLarge, "the body is larger than %d bytes", maxDecodeBody)
	}
	var in []encodedItem
	// Counting first keeps a body of empty objects from becoming a large slice.
	if err != nil || bytes.Count(body, []byte("{")) > maxDecodeItems || bytes.Count(body, []byte(",")) > 3*maxDecodeItems ||
		json.Unmarshal(body, &in) != nil {
		return nil, code.New(code.BadRequest, "send a JSON array of at most %d objects, with data and header in base64", maxDecodeItems)
	}
	if slices.ContainsFunc(in, func(item encodedItem) bool { return len(item.Subject) > maxSubject }) {
		return nil, code.New(code.BadRequest, "a subject has at most %d bytes", maxSubject)
	}
	ctx, cancel := context.WithTimeout(r.Context(), decodeTimeout)
	defer cancel()
	select {
	case s.decoding <- struct{}{}:
		defer func() { <-s.decoding }()
	case <-ctx.Done():
		return nil, code.New(code.Overloaded, "the gateway is busy with decoding").Retry(time.Second)
	}
	out := make([]decodedItem, len(in))
	var text []byte
	for i, item := range in {
		if ctx.Err() != nil {
			out[i].Error = "the page's other records used up the time for decoding"
			continue
		}
		var id schemas.ID
		text, id, err = s.cache.DecodeFor(ctx, registry, item.Subject, text[:0], item.Data, item.Header)
		out[i] = describeDecoded(text, id, err)
	}
	return map[string]any{"items": out}, nil
}

func describeDecoded(text []byte, id schemas.ID, err error) (item decodedItem) {
	switch {
	case errors.Is(err, schemas.ErrNoID):
	case err != nil:
		item.Error = err.Error()
	default:
		item.ID, item.Truncated = id.String(), len(text) > maxShown
		item.JSON = strings.ToValidUTF8(string(text[:min(len(text), maxShown)]), "")
	}
	return item
}
