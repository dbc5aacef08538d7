// SPDX-License-Identifier: Apache-2.0

// Package console serves the web console: its static files, and the sessions from which its pages
// get short-lived tokens. The pages call the public HTTP API and this package's routes for schemas
// with those tokens, so a cookie never authorizes a request. Their source is in the repository's web
// directory.
package console

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	prefix      = "/console/"
	linksPath   = prefix + "links"
	sessionPath = prefix + "session"

	// LinkLife is how long a sign-in link can be used.
	LinkLife    = 5 * time.Minute
	sessionLife = 12 * time.Hour

	// policy allows only the console's own files, and forbids turning strings into markup or code.
	policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; font-src 'self'; " +
		"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
		"require-trusted-types-for 'script'; trusted-types 'none'"
)

type console struct {
	api             http.Handler
	links, sessions *vault
	instance        string // identifies this process in the links and proofs that it issues
}

// New serves the console at / and below /console/. It passes all other requests unchanged to api,
// which must include the control plane's routes.
func New(api http.Handler, registry Registry) http.Handler {
	c := &console{api: api, links: newVault(LinkLife), sessions: newVault(sessionLife), instance: rand.Text()[:8]}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /", serveAsset)
	mux.Handle("POST "+linksPath, endpoint(c.createLink))
	mux.Handle("POST "+sessionPath, endpoint(c.signIn))
	mux.Handle("GET "+sessionPath, endpoint(c.resume))
	mux.Handle("DELETE "+sessionPath, endpoint(c.signOut))
	c.handleSchemas(mux, registry)
	origins := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/" && !strings.HasPrefix(r.URL.Path, prefix) {
			api.ServeHTTP(w, r)
			return
		}
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-store")
		if err := origins.Check(r); err != nil {
			writeProblem(w, code.New(code.PermissionDenied, "the console accepts requests only from its own pages"))
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// endpoint is a handler that responds with JSON or a problem document.
type endpoint func(http.ResponseWriter, *http.Request) (any, error)

func (e endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := e(w, r)
	if errors.Is(err, errOtherInstance) {
		writeMisdirected(w)
		return
	}
	if err != nil {
		writeProblem(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(body) // fails only if the caller has disconnected
}

func writeProblem(w http.ResponseWriter, err error) {
	writeDocument(w, control.NewProblem(code.From(err), ""))
}

func noSuchPath(w http.ResponseWriter, r *http.Request) {
	doc := control.NewProblem(code.New(code.NotFound, "no such path: %.200q", r.URL.Path), "")
	doc.Remedy = "see /docs for this server's routes; its probes are /livez and /readyz, and the console is at " + prefix
	writeDocument(w, doc)
}

func writeDocument(w http.ResponseWriter, doc *control.ProblemDocument) {
	if doc.Status == http.StatusRequestEntityTooLarge {
		w.Header().Set("Connection", "close") // otherwise net/http waits for the body
	}
	w.Header().Set("Content-Type", control.ProblemType)
	w.WriteHeader(doc.Status)
	_ = json.NewEncoder(w).Encode(doc) // fails only if the caller has disconnected
}

// decodeResponse decodes a successful response into out, and returns any other as an error.
func decodeResponse(status int, body []byte, out any) error {
	if status == http.StatusOK && json.Unmarshal(body, out) == nil {
		return nil
	}
	var problem control.ProblemDocument
	if json.Unmarshal(body, &problem) != nil || problem.Code == "" {
		return code.New(code.Unavailable, "unexpected response with status %d", status)
	}
	problem.RequestID = ""
	return problem.Err()
}
