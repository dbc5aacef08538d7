// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"margay.dev/schemas/registry/internal/state"
	"margay.dev/schemas/registry/internal/store"
	"margay.dev/wire/code"
)

const (
	// maxBody leaves space for the escapes and references of the largest schema.
	maxBody = 4 << 20
	// smallBody is the size below which a body needs no budget, so that slow uploads do not delay most producers.
	smallBody = 32 << 10
	// maxSubject is the longest name of a subject, in bytes. It fits "-value" after Kafka's longest topic, or the
	// name of a record.
	maxSubject = 512
	// defaultContext may qualify a subject, and allContexts a prefix.
	defaultContext, allContexts = ":.:", ":*:"
)

// call is one request of a user.
type call struct {
	server *Server
	user   *user
	http   *http.Request
	query  url.Values
	mirror *store.Mirror

	subject string // from the path; empty if that has none
	number  int    // the path's version, or [state.Latest]; 0 if it has none
	body    []byte
}

// load reads the path's parameters and the body. release returns the body's memory.
func (c *call) load(w http.ResponseWriter) (release func(), err error) {
	if name := c.http.PathValue("subject"); name != "" {
		if c.subject, err = parseSubject(name); err != nil {
			return nil, err
		}
	}
	if text := c.http.PathValue("version"); text != "" {
		if c.number, err = parseVersion(text); err != nil {
			return nil, err
		}
	}
	// Clients name a subject in lookups by id, only to select its context.
	if _, err := unqualify(c.query.Get("subject")); err != nil {
		return nil, err
	}
	if c.http.Method != http.MethodPost && c.http.Method != http.MethodPut {
		return func() {}, nil
	}
	return c.readBody(w)
}

func (c *call) readBody(w http.ResponseWriter) (release func(), _ error) {
	if c.http.ContentLength > maxBody {
		return nil, errBodyTooLarge()
	}
	body := http.MaxBytesReader(w, c.http.Body, maxBody)
	var text bytes.Buffer
	read, err := text.ReadFrom(io.LimitReader(body, smallBody))
	release = func() {}
	if err == nil && read == smallBody {
		if release, err = c.reserveBody(); err != nil {
			return nil, err
		}
		_, err = text.ReadFrom(body)
	}
	if err == nil {
		c.body = text.Bytes()
		return release, nil
	}
	release()
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return nil, errBodyTooLarge()
	}
	return nil, state.Errorf(http.StatusBadRequest, "read the request's body: %v", err)
}

func (c *call) reserveBody() (release func(), _ error) {
	size := c.http.ContentLength
	if size < 0 {
		size = maxBody
	}
	ctx, cancel := context.WithTimeout(c.http.Context(), requestTimeout)
	defer cancel()
	if c.server.bodies.Acquire(ctx, size) != nil {
		return nil, code.New(code.Overloaded, "too many large schemas are being uploaded")
	}
	return func() { c.server.bodies.Release(size) }, nil
}

func errBodyTooLarge() error {
	return state.Errorf(state.SchemaTooLarge, "the request's body is larger than %d MiB", maxBody>>20)
}

// decode ignores unknown fields, as Confluent's registry does.
func (c *call) decode(into any) error {
	if err := json.Unmarshal(c.body, into); err != nil {
		return state.Errorf(http.StatusBadRequest, "read the request's JSON: %.300s", err.Error())
	}
	return nil
}

func errContexts() error {
	return state.Errorf(state.InvalidSubject, "schema contexts are not supported: use a Margay namespace for each")
}

// unqualify removes the default context from a name, and refuses any other.
func unqualify(name string) (string, error) {
	name = strings.TrimPrefix(strings.TrimPrefix(name, allContexts), defaultContext)
	if strings.HasPrefix(name, ":.") {
		return "", errContexts()
	}
	return name, nil
}

func parseSubject(name string) (string, error) {
	subject, err := unqualify(name)
	switch {
	case err != nil:
		return "", err
	// An empty subject stands for the namespace, and no URL can name the dots.
	case subject == "" || subject == "." || subject == ".." || subject == "*":
		return "", state.Errorf(state.InvalidSubject, "subject %.40q is reserved", name)
	case len(subject) > maxSubject:
		return "", state.Errorf(state.InvalidSubject, "subject %.40q... is longer than %d bytes", name, maxSubject)
	case !utf8.ValidString(subject) || strings.ContainsFunc(subject, unicode.IsControl):
		return "", state.Errorf(state.InvalidSubject, "subject %q must be UTF-8 without control characters", name)
	}
	return subject, nil
}

func parseVersion(text string) (int, error) {
	if strings.EqualFold(text, "latest") {
		return state.Latest, nil
	}
	number, err := strconv.ParseInt(text, 10, 32)
	if err != nil || (number < 1 && number != state.Latest) {
		return 0, state.Errorf(state.InvalidVersion, "version %.40q is neither a number from 1 to 2147483647 nor latest", text)
	}
	return int(number), nil
}

// flag returns a boolean of the query. Python's clients send "True".
func (c *call) flag(name string) bool { return strings.EqualFold(c.query.Get(name), "true") }

func (c *call) filter() state.Filter {
	switch {
	case c.flag("deletedOnly"):
		return state.OnlyDeleted
	case c.flag("deleted"):
		return state.WithDeleted
	}
	return state.Live
}

// page applies the query's offset and limit. Its result is never nil, which clients would get as null.
func page[T any](c *call, all []T) ([]T, error) {
	offset, err := strconv.Atoi(cmp.Or(c.query.Get("offset"), "0"))
	if err != nil || offset < 0 {
		return nil, state.Errorf(http.StatusBadRequest, "offset %.40q is not a number from 0", c.query.Get("offset"))
	}
	limit, err := strconv.Atoi(cmp.Or(c.query.Get("limit"), "-1"))
	if err != nil {
		return nil, state.Errorf(http.StatusBadRequest, "limit %.40q is not a number", c.query.Get("limit"))
	}
	all = all[min(offset, len(all)):]
	if limit > 0 {
		all = all[:min(limit, len(all))]
	}
	if all == nil {
		return []T{}, nil
	}
	return all, nil
}

// readKnown returns the result of a lookup that stays true once it has succeeded, so it needs no leader then.
func readKnown[T any](ctx context.Context, c *call, find func(*state.State) (T, error)) (found T, _ *state.State, _ error) {
	st, stale, err := c.mirror.ReadKnown(ctx, func(st *state.State) bool {
		_, err := find(st)
		return err == nil
	})
	if err != nil {
		return found, nil, err
	}
	if stale {
		c.server.metrics.stale.Inc()
	}
	found, err = find(st)
	return found, st, err
}
