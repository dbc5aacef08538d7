// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/url"
	"sync/atomic"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/controlplane/api"
	"margay.dev/gateway/internal/recorder"
	"margay.dev/internal/openapi"
)

const (
	openAPIPath = api.OpenAPIPath
	docsPath    = "/docs"
)

func isDocumentRequest(method, path string) bool {
	return (path == openAPIPath || path == docsPath) && (method == http.MethodGet || method == http.MethodHead)
}

// documents serves one description of the gateway's and the control plane's operations. If the
// control plane is unreachable, it describes the gateway alone.
type documents struct {
	own  *huma.OpenAPI
	next http.Handler
	last atomic.Pointer[rendered]
}

// rendered holds both documents for one version of the control plane's.
type rendered struct{ source, document, page []byte }

func (d *documents) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	source, docs := d.fetch(r), d.last.Load()
	if docs == nil || !bytes.Equal(docs.source, source) {
		var err error
		if docs, err = d.render(source); err != nil {
			http.Error(w, "describe the API: "+err.Error(), http.StatusBadGateway)
			return
		}
		d.last.Store(docs)
	}
	body, mediaType := docs.document, jsonType
	if r.URL.Path == docsPath {
		body, mediaType = docs.page, "text/html; charset=utf-8"
	}
	w.Header().Set("Content-Type", mediaType)
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'")
	_, _ = w.Write(body) // fails only if the caller has disconnected
}

func (d *documents) fetch(r *http.Request) []byte {
	r = r.WithContext(r.Context())
	r.Method, r.URL, r.Header = http.MethodGet, &url.URL{Path: openAPIPath}, http.Header{}
	response := recorder.New()
	if d.next.ServeHTTP(response, r); response.Status != http.StatusOK {
		return []byte("{}")
	}
	return response.Bytes()
}

func (d *documents) render(source []byte) (*rendered, error) {
	own, err := d.own.MarshalJSON()
	if err != nil {
		return nil, err
	}
	if own, err = openapi.Refine(own, nil); err != nil {
		return nil, err
	}
	docs := &rendered{source: source}
	if source, err = withQueueGroupPaths(source); err != nil {
		return nil, err
	}
	if docs.document, err = merge(own, source); err == nil {
		docs.page, err = api.RenderDocs(docs.document)
	}
	return docs, err
}

// merge returns the union of two JSON objects. For values other than objects, a wins.
func merge(a, b []byte) ([]byte, error) {
	if len(a) == 0 {
		return b, nil
	}
	if a[0] != '{' {
		return a, nil
	}
	var into, from map[string]json.RawMessage
	err := json.Unmarshal(a, &into)
	if err == nil {
		err = json.Unmarshal(b, &from)
	}
	for name, value := range from {
		if err == nil {
			into[name], err = merge(into[name], value)
		}
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(into)
}
