// SPDX-License-Identifier: Apache-2.0

// Package recorder captures the response of an HTTP handler that is called in the same process.
// Unlike net/http/httptest, it does not link test certificates into the binary.
package recorder

import (
	"bytes"
	"net/http"
)

// Response is an [http.ResponseWriter] that keeps the body in memory.
type Response struct {
	bytes.Buffer
	Status int
	header http.Header
}

// New returns an empty response with status 200.
func New() *Response { return &Response{Status: http.StatusOK, header: http.Header{}} }

// Header returns the response's header.
func (r *Response) Header() http.Header { return r.header }

// WriteHeader sets the status.
func (r *Response) WriteHeader(status int) { r.Status = status }
