// SPDX-License-Identifier: Apache-2.0

package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humachi"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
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
	if op.RequestBody != nil {
		if err = req.acceptBody(w, r); err == nil && op.MaxBodyBytes > maxBody {
			err = req.limitValues(r, op.MaxBodyBytes)
		}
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

// withDefaults makes a patch of l set the named settings to their defaults.
func withDefaults(patch control.LogPatch, l *control.Log, names []string) (control.LogPatch, error) {
	// The defaults of fsync_interval and max_keys depend on the values of fsync and keep after the patch.
	after := func(name, current string, patched *string) string {
		switch {
		case patched != nil:
			return *patched
		case slices.Contains(names, name):
			return ""
		}
		return current
	}
	defaults := control.Log{
		Preset: l.Preset, Replicas: l.Replicas, Fsync: after("fsync", l.Fsync, patch.Fsync), Keep: after("keep", l.Keep, patch.Keep),
	}
	defaults.SetDefaults()
	defaults.Partitioner = defaults.DefaultPartitioner()
	if l.Storage == control.StorageDisk {
		defaults.TombstoneRetention = defaults.DefaultTombstones()
	}
	if l.Tiered || patch.Tiered != nil && *patch.Tiered {
		defaults.LocalMaxAge = control.DefaultLocalMaxAge
	}
	// Each field of a patch points to a value for the log's field of the same name.
	fields := reflect.VisibleFields(reflect.TypeFor[control.LogPatch]())
	for _, name := range names {
		i := slices.IndexFunc(fields, func(f reflect.StructField) bool { return f.Tag.Get("json") == name+",omitempty" })
		if name == "move_keys" { // a consent rather than a setting, and absent by default
			continue
		}
		if name == "max_compaction_lag" { // the log has no field for it
			patched := *l
			_ = patch.Apply(&patched) // the update reports the problems
			patch.MaxCompactionLag = new(control.Duration(patched.DefaultMaxLag()))
			continue
		}
		if i < 0 {
			return patch, code.New(code.BadRequest, "%.100q is not a setting that can be changed", name)
		}
		value := reflect.New(fields[i].Type.Elem())
		value.Elem().Set(reflect.ValueOf(defaults).FieldByName(fields[i].Name).Convert(value.Elem().Type()))
		reflect.ValueOf(&patch).Elem().Field(i).Set(value)
	}
	return patch, nil
}
