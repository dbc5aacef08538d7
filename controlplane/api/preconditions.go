// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Precondition documents the conditional headers of RFC 9110, section 13. They are evaluated from
// the request itself, because an empty header differs from an absent one and a list may span lines.
type Precondition struct {
	IfMatch string `header:"If-Match" doc:"Proceed only if the current ETag is in this list; * matches any"`
}

// NoneMatch documents If-None-Match; see [Precondition].
type NoneMatch struct {
	IfNoneMatch string `header:"If-None-Match" doc:"Proceed only if the current ETag is not in this list. Otherwise GET returns 304, and a change 412"`
}

const entityTag = `(?:W/)?"[^"\x00-\x20\x7f]*"`

var (
	oneTag  = regexp.MustCompile(entityTag)
	tagList = regexp.MustCompile(`^[ \t,]*(?:` + entityTag + `[ \t]*(?:,[ \t,]*|$))*$`)

	errNotModified = errors.New("not modified")
)

// matches reports whether a header's list has one of the tags. A malformed list is an error, so that
// a typing mistake never makes a request unconditional.
func (r *request) matches(name string, tags ...string) (bool, error) {
	list := strings.TrimSpace(strings.Join(r.header[name], ","))
	if list == "*" {
		return true, nil
	}
	if !tagList.MatchString(list) {
		return false, code.New(code.BadRequest, `%s %.50q: want * or a list of quoted entity tags, such as "7"`, name, list)
	}
	return slices.ContainsFunc(oneTag.FindAllString(list, -1), func(tag string) bool { return slices.Contains(tags, tag) }), nil
}

// evaluate checks the preconditions against an existing resource, whose etag may be empty. It
// returns errNotModified or catalog.ErrVersion if the request must not proceed.
func (r *request) evaluate(etag string) error {
	match, err := r.matches("If-Match", etag)
	if err != nil {
		return err
	}
	if _, present := r.header["If-Match"]; present && !match {
		return code.New(code.Conflict, "%w: If-Match does not list the current ETag %s", catalog.ErrVersion, etag)
	}
	switch match, err := r.matches("If-None-Match", etag, "W/"+etag); {
	case !match:
		return err
	case r.method == http.MethodGet:
		return errNotModified
	}
	return code.New(code.Conflict, "%w: If-None-Match lists the current ETag %s", catalog.ErrVersion, etag)
}

// evaluateVersion checks the preconditions against a log's version, which is 0 if the log is missing.
func (r *request) evaluateVersion(version uint64) error {
	if version != 0 {
		return r.evaluate(control.ETag(version))
	}
	if _, present := r.header["If-Match"]; present {
		return code.New(code.Conflict, "%w: If-Match needs an existing log", catalog.ErrVersion)
	}
	_, err := r.matches("If-None-Match") // nothing matches, but the list may be malformed
	return err
}

// conditionally evaluates the preconditions against a log and calls change, which must apply only to
// that version of it. If the request has no condition, the version is zero.
func (a *API) conditionally(ctx context.Context, preset string, n catalog.Name, change func(*control.Log) error) error {
	r := of(ctx)
	if len(r.header["If-Match"])+len(r.header["If-None-Match"])+len(r.resets) == 0 {
		return change(&control.Log{})
	}
	for {
		l, err := a.cfg.Logs.Get(ctx, preset, n)
		if err != nil {
			return err
		}
		if err := r.evaluate(control.ETag(l.Version)); err != nil {
			return err
		}
		if err := change(&l); !errors.Is(err, catalog.ErrVersion) {
			return err
		}
	}
}
