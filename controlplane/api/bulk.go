// SPDX-License-Identifier: Apache-2.0

package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"strings"

	"margay.dev/controlplane/manifest"
	"margay.dev/wire/code"
)

// Decoding and validating a JSON value takes hundreds of bytes, and the value may be only two or
// three long. These limits therefore apply in addition to a body's length. A body of up to maxBody
// bytes cannot exceed them.
const (
	maxElements = 100_000 // elements of all arrays
	maxMembers  = 400_000 // members of all objects
)

// maxManifest bounds the body of a manifest, in bytes. No other operation allows more than maxBody.
const maxManifest = 8 << 20

// manifestBody is the result of [API.acceptManifest].
type manifestBody struct {
	file   manifest.File
	isJSON bool  // the body was not sent as YAML
	err    error // why the body is no manifest; the handler reports it if the library has found no fault
}

// acceptManifest is like [request.acceptBody] for a manifest. It reads the body into [request.manifest], and
// presents it to the library in the form of the schema, without units and other shorthands.
func (a *API) acceptManifest(w http.ResponseWriter, r *http.Request) error {
	req := of(r.Context())
	media, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if req.manifest.isJSON = !strings.HasSuffix(media, "yaml"); !req.manifest.isJSON { // some tools write text/x-yaml
		r.Header.Set("Content-Type", jsonType)
	}
	if err := req.acceptBody(w, r); err != nil {
		return err
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, maxManifest+1))
	if err != nil {
		return code.New(code.BadRequest, "read the body: %w", err)
	}
	if len(body) <= maxManifest { // the library refuses a longer one
		body, err = req.manifest.read(body, a.scheduleRules())
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	return err
}

func (a *API) scheduleRules() manifest.ScheduleRules {
	if a.cfg.DataPlane == nil {
		return nil
	}
	return a.cfg.DataPlane.ScheduleRules()
}

// read returns the body for the library. It leaves faulty JSON as it is, because the library's errors have the
// paths of the fields, and hints.
func (m *manifestBody) read(body []byte, rules manifest.ScheduleRules) ([]byte, error) {
	if m.isJSON {
		if err := limitValues(body); err != nil {
			return nil, err
		}
		if m.err = strictJSON().Unmarshal(body, new(any)); m.err != nil {
			return body, nil //nolint:nilerr // the library reports it
		}
	}
	var err error
	m.file, err = manifest.Read(bytes.NewReader(body), rules)
	switch {
	case err == nil:
		body, _ = json.Marshal(m.file.Manifest) // plain data
		return body, limitValues(body)
	case !m.isJSON:
		return nil, code.New(code.BadRequest, "%w", err)
	case !errors.Is(err, manifest.ErrNoTenants): // a program may well have nothing to apply
		m.err = code.New(code.BadRequest, "%w", err)
	}
	return body, nil
}

// limitValues refuses JSON with too many values, before it is decoded.
func limitValues(body []byte) error {
	if elements, members := countValues(body); elements > maxElements || members > maxMembers {
		return code.New(code.TooLarge, "the body has more than %d array elements or %d object members: split it", maxElements, maxMembers)
	}
	return nil
}

// countValues counts the array elements and object members of a JSON text. An empty array counts as
// one element. The result is unspecified if the text is not JSON.
func countValues(text []byte) (elements, members int) {
	// Each comma starts an element or a member, and only a member has a colon.
	var commas, arrays, filledObjects int
	var inString bool
	var last byte // the latest bracket, comma or colon
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			inString = !inString
		case inString && c == '\\':
			i++
		case inString:
		case c == ':':
			if members++; last == '{' {
				filledObjects++
			}
			last = c
		case c == ',':
			commas, last = commas+1, c
		case c == '[':
			arrays, last = arrays+1, c
		case c == '{':
			last = c
		}
	}
	return commas + arrays + filledObjects - members, members
}
