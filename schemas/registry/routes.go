// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"margay.dev/schemas/registry/internal/state"
)

// handler returns the body of a successful response.
type handler func(*call, context.Context) (any, error)

func routes() map[string]handler {
	return map[string]handler{
		"GET /{$}":            constant(struct{}{}),
		"GET /schemas/types":  constant([]string{"AVRO", "JSON", "PROTOBUF"}),
		"GET /contexts":       constant([]string{"."}),
		"/contexts/":          func(*call, context.Context) (any, error) { return nil, errContexts() },
		"GET /v1/metadata/id": (*call).clusterID,

		"GET /schemas":                   (*call).listSchemas,
		"GET /schemas/ids/{id}":          (*call).schemaByID,
		"GET /schemas/ids/{id}/schema":   textOf((*call).schemaByID),
		"GET /schemas/ids/{id}/subjects": (*call).subjectsOfID,
		"GET /schemas/ids/{id}/versions": (*call).versionsOfID,
		"GET /schemas/guids/{guid}":      (*call).schemaByGUID,
		"GET /schemas/guids/{guid}/ids":  (*call).idsOfGUID,

		"GET /subjects":                    (*call).listSubjects,
		"POST /subjects/{subject}":         (*call).lookUp,
		"DELETE /subjects/{subject}":       (*call).deleteSubject,
		"GET /subjects/{subject}/metadata": (*call).latestWithMetadata,

		"GET /subjects/{subject}/versions":                        (*call).listVersions,
		"POST /subjects/{subject}/versions":                       (*call).register,
		"GET /subjects/{subject}/versions/{version}":              (*call).version,
		"DELETE /subjects/{subject}/versions/{version}":           (*call).deleteVersion,
		"GET /subjects/{subject}/versions/{version}/schema":       textOf((*call).version),
		"GET /subjects/{subject}/versions/{version}/referencedby": (*call).referencedBy,

		"POST /compatibility/subjects/{subject}/versions":           (*call).checkCompatibility,
		"POST /compatibility/subjects/{subject}/versions/{version}": (*call).checkCompatibility,

		"GET /config":              (*call).config,
		"PUT /config":              (*call).setConfig,
		"DELETE /config":           (*call).resetConfig,
		"GET /config/{subject}":    (*call).config,
		"PUT /config/{subject}":    (*call).setConfig,
		"DELETE /config/{subject}": (*call).resetConfig,

		"GET /mode":              (*call).mode,
		"PUT /mode":              (*call).setMode,
		"DELETE /mode":           (*call).resetMode,
		"GET /mode/{subject}":    (*call).mode,
		"PUT /mode/{subject}":    (*call).setMode,
		"DELETE /mode/{subject}": (*call).resetMode,

		// This includes /associations. Newer serializers ask for that, and continue only after a 404.
		"/": (*call).notFound,
	}
}

func constant(body any) handler {
	return func(*call, context.Context) (any, error) { return body, nil }
}

// textOf returns only the text from a handler that returns a [document].
func textOf(h handler) handler {
	return func(c *call, ctx context.Context) (any, error) {
		body, err := h(c, ctx)
		if err != nil {
			return nil, err
		}
		return rawText(body.(document).Schema), nil
	}
}

func (c *call) notFound(context.Context) (any, error) {
	return nil, state.Errorf(http.StatusNotFound, "the registry has no route %.20s %.200q", c.http.Method, c.http.URL.Path)
}

func (c *call) clusterID(context.Context) (any, error) {
	clusters := map[string]string{"kafka-cluster": c.server.cfg.Cluster, "schema-registry-cluster": c.user.scope()}
	return map[string]any{"id": "", "scope": map[string]any{"path": []string{}, "clusters": clusters}}, nil
}

func (s *Server) newMux() *http.ServeMux {
	mux := http.NewServeMux()
	for pattern, h := range routes() {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			status := s.serve(w, r, h)
			s.metrics.requests.WithLabelValues(pattern, strconv.Itoa(status)).Inc()
		})
	}
	return mux
}

// ServeHTTP serves a request of Confluent's API.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// Clients append paths to a URL that may end in a slash, and Confluent's registry ignores a trailing one.
	escaped := r.URL.EscapedPath()
	path := "/" + strings.Trim(escaped, "/")
	// The mux would redirect these to another route. DELETE /config/.. must not reach any.
	if probe := path + "/"; path != "/" && (strings.Contains(probe, "//") || strings.Contains(probe, "/./") || strings.Contains(probe, "/../")) {
		respond(w, nil, state.Errorf(http.StatusNotFound, "the path %.200q has an empty or relative element", escaped))
		return
	}
	if path != escaped {
		r = r.Clone(r.Context())
		r.URL.RawPath = path
		r.URL.Path, _ = url.PathUnescape(path) // EscapedPath returns only valid escapes
	}
	s.mux.ServeHTTP(w, r)
}

// serve returns the response's status.
func (s *Server) serve(w http.ResponseWriter, r *http.Request, h handler) int {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	u, err := s.logIn(ctx, r)
	cancel()
	if err != nil {
		return respond(w, nil, err)
	}
	c := &call{server: s, user: u, http: r, query: r.URL.Query(), mirror: s.store.Mirror(u.scope())}
	release, err := c.load(w)
	if err != nil {
		return respond(w, nil, err)
	}
	defer release()
	ctx, cancel = context.WithTimeout(r.Context(), requestTimeout) // a slow upload must not use up the time
	defer cancel()
	body, err := s.handle(ctx, c, h)
	return respond(w, body, err)
}

// handle releases the memory of parsed schemas before the response, which a client may be slow to read.
func (s *Server) handle(ctx context.Context, c *call, h handler) (any, error) {
	if err := c.checkSubject(ctx); err != nil {
		return nil, err
	}
	ctx, reserved := s.memory.withReservation(ctx)
	defer reserved.release()
	return h(c, ctx)
}
