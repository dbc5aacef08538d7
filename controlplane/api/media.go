// SPDX-License-Identifier: Apache-2.0

package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humachi"

	"margay.dev/wire/code"
)

const (
	jsonType       = "application/json"
	mergePatchType = "application/merge-patch+json"
)

// prepare runs after authentication. It handles the media type of the body, and the preconditions of
// resources that have no ETag.
func (a *API) prepare(ctx huma.Context, next func(huma.Context)) {
	r, w := humachi.Unwrap(ctx)
	op, req := ctx.Operation(), of(r.Context())
	var err error
	if op.MaxBodyBytes == maxManifest {
		err = a.acceptManifest(w, r)
	} else if op.RequestBody != nil {
		err = req.acceptBody(w, r)
	}
	if query := r.URL.Query(); err == nil && query.Has("dry_run") && query.Get("dry_run") == "" {
		// The library would take it for false.
		err = code.New(code.BadRequest, "query parameter dry_run is empty: give it a value or leave it out")
	}
	hasETag := slices.ContainsFunc(op.Parameters, func(p *huma.Param) bool { return p.Name == "If-Match" })
	if r.Method == http.MethodPost {
		// Callers send "*" to mean "create only if new", which a POST does anyway.
		req.header.Del("If-None-Match")
	}
	if err == nil && !hasETag {
		err = req.evaluate("")
	}
	switch {
	case err == nil:
		next(ctx)
	case errors.Is(err, errNotModified):
		w.WriteHeader(http.StatusNotModified)
	default:
		f := a.failure(r.Context(), err)
		if errors.Is(err, code.Unsupported) {
			f.status(http.StatusUnsupportedMediaType).doc.Remedy = "send uncompressed JSON with the header Content-Type: application/json"
		}
		f.doc.RequestID, req.problem = req.id, f.doc.Code
		writeProblem(w, f.doc)
	}
}

// acceptBody checks the body's media type and presents the body to the library as plain JSON.
func (req *request) acceptBody(w http.ResponseWriter, r *http.Request) error {
	if r.Method == http.MethodPatch {
		w.Header().Set("Accept-Patch", mergePatchType+", "+jsonType)
	}
	if encoding := r.Header.Get("Content-Encoding"); encoding != "" && !strings.EqualFold(encoding, "identity") {
		w.Header().Set("Accept-Encoding", "identity")
		return code.New(code.Unsupported, "Content-Encoding %.50q is not supported", encoding)
	}
	given := r.Header.Get("Content-Type")
	media, _, _ := mime.ParseMediaType(given) // empty if malformed
	if given != "" && media != jsonType && !strings.HasSuffix(media, "+json") {
		return code.New(code.Unsupported, "Content-Type %.100q is not supported: use %s", given, jsonType)
	}
	r.Header.Set("Content-Type", jsonType)
	if media != mergePatchType || r.Method != http.MethodPatch {
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, maxBody+1))
	if err != nil {
		return code.New(code.BadRequest, "read the body: %w", err)
	}
	if len(body) <= maxBody {
		body, req.resets, err = splitNulls(bytes.TrimPrefix(body, []byte(byteOrderMark)))
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	return err
}

// splitNulls removes the null members of a merge patch (RFC 7396) and returns their names.
func splitNulls(patch []byte) (rest []byte, nulls []string, err error) {
	var members map[string]json.RawMessage
	if err := errors.Join(scanKeys(patch, true), json.Unmarshal(patch, &members)); err != nil {
		return nil, nil, code.New(code.BadRequest, "invalid merge patch: %w", err)
	}
	for name, value := range members {
		if string(value) == "null" {
			nulls = append(nulls, name)
			delete(members, name)
		}
	}
	rest, err = json.Marshal(members)
	return rest, nulls, err
}
