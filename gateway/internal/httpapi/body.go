// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"margay.dev/internal/httpserver"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// maxBody bounds a request's body, both as it is sent and after decoding.
const maxBody = batch.MaxBatch

func bodyTooLarge() error {
	return code.New(code.TooLarge, "the body exceeds the limit of %d bytes, as sent or decoded", maxBody)
}

// refuseBody reads the body of an operation that takes none. The server notices that a waiting
// caller has disconnected only after that.
func (c *call) refuseBody() error {
	if c.r.ContentLength == 0 {
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(c.r.Body, 8))
	if body = bytes.TrimSpace(body); err != nil || (len(body) > 0 && string(body) != "{}") {
		return badRequest("this operation takes no body: use query parameters")
	}
	return nil
}

// decodeJSON decodes one JSON value. It refuses a field that is unknown or repeated, and ignores the case of names.
// Its errors name the field by its path, and no Go type.
func decodeJSON(text []byte, v any, options ...json.Options) error {
	// A client that shortens a reason may leave half of a surrogate pair. That must not fail its settlements.
	err := json.Unmarshal(text, v, jsontext.AllowInvalidUTF8(true),
		json.RejectUnknownMembers(true), json.MatchCaseInsensitiveNames(true), json.JoinOptions(options...))
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return fmt.Errorf("invalid JSON at offset %d: %w", syntax.ByteOffset, syntax.Err)
	}
	wrong, ok := errors.AsType[*json.SemanticError](err)
	switch {
	case !ok:
		return err
	case wrong.JSONPointer == "":
		return errors.New("want a JSON object")
	case errors.Is(err, json.ErrUnknownName):
		return fmt.Errorf("unknown field %.100q", wrong.JSONPointer[1:])
	case wrong.Err == nil:
		return fmt.Errorf("field %.100q has a value of the wrong type", wrong.JSONPointer[1:])
	}
	return fmt.Errorf("field %.100q: %w", wrong.JSONPointer[1:], wrong.Err)
}

// compressed reports whether the body is in gzip. It refuses any other content coding.
func (c *call) compressed() (bool, error) {
	coding := strings.Join(c.r.Header["Content-Encoding"], ", ")
	switch strings.ToLower(coding) {
	case "", "identity":
		return false, nil
	case "gzip", "x-gzip":
		return true, nil
	}
	c.w.Header().Set("Accept-Encoding", "gzip")
	return false, withStatus(http.StatusUnsupportedMediaType,
		code.New(code.Unsupported, "Content-Encoding %.40q is not supported: use gzip or none", coding))
}

// readBody sets c.body to the whole, decoded body. Until its size is known, a body is charged at
// the limit.
func (c *call) readBody() error {
	compressed, err := c.compressed()
	if err != nil {
		return err
	}
	size := c.r.ContentLength
	if size < 0 || compressed {
		size = maxBody
	} else if size == 0 {
		c.body = []byte{}
		return nil
	}
	if c.charge(size) != nil {
		return code.New(code.Overloaded, "the gateway's memory for request bodies is in use").Retry(time.Second)
	}
	_ = http.NewResponseController(c.w).SetReadDeadline(time.Now().Add(c.g.cfg.StallTimeout)) // else the server's applies
	body := bytes.NewBuffer(make([]byte, 0, c.r.ContentLength+1+bytes.MinRead))
	sent := http.MaxBytesReader(c.w, httpserver.ExtendingBody(c.w, c.r, c.g.cfg.StallTimeout), maxBody)
	if compressed {
		err = gunzip(body, sent)
	} else {
		_, err = body.ReadFrom(sent)
	}
	switch _, over := errors.AsType[*http.MaxBytesError](err); {
	case over:
		return bodyTooLarge()
	case err != nil && compressed:
		return badRequest("decode the body as gzip: %w; nothing was changed", err)
	case err != nil:
		return badRequest("read the body: %w", err)
	}
	c.body = body.Bytes()
	unused := size - int64(len(c.body))
	c.charged -= unused
	c.g.bodies.Release(unused)
	c.session.bodies.Release(unused)
	return nil
}

// releaseBody frees the body before a long wait, which must not keep other bodies from being read.
func (c *call) releaseBody() {
	c.g.bodies.Release(c.charged)
	c.session.bodies.Release(c.charged)
	c.body, c.charged = []byte{}, 0
	c.clearReadDeadline()
}

// clearReadDeadline precedes a long wait in a request with a body. The server would take the deadline's
// expiry for a disconnection.
func (c *call) clearReadDeadline() {
	_ = http.NewResponseController(c.w).SetReadDeadline(time.Time{}) // fails only on a closed connection
}

// gunzip decodes all gzip members and verifies their checksums. It stops after maxBody bytes.
func gunzip(into *bytes.Buffer, from io.Reader) error {
	decoded, err := gzip.NewReader(from)
	if err == nil {
		_, err = into.ReadFrom(http.MaxBytesReader(nil, decoded, maxBody))
	}
	return err
}

// charge waits for memory. The credential's share keeps its slow uploads from blocking other callers.
func (c *call) charge(size int64) error {
	if c.session.bodies.TryAcquire(size) { // usually nothing waits, which saves a timer
		if c.g.bodies.TryAcquire(size) {
			c.charged = size
			return nil
		}
		c.session.bodies.Release(size)
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), requestTimeout/2)
	defer cancel()
	if err := c.session.bodies.Acquire(ctx, size); err != nil {
		return err
	}
	if err := c.g.bodies.Acquire(ctx, size); err != nil {
		c.session.bodies.Release(size)
		return err
	}
	c.charged = size
	return nil
}
