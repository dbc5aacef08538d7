// SPDX-License-Identifier: Apache-2.0

package api

import (
	"strings"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// logFilter holds the conditions of a search for logs. Empty fields select all.
type logFilter struct {
	prefix string // start of the stored or the real name
	log    string // exact stored or real name
	search string // text in the stored or the real name
	// granted reports whether the token has the grant that the search needs on a log. It must also accept a
	// pattern such as "acme/*/*", if the token has that grant on all of the pattern's logs.
	granted func(log string) bool
}

// query converts a filter. The query has no Match if the index of names can answer it alone, so that a
// page costs the same however many logs there are.
func (a *API) query(claims *token.Claims, f logFilter) catalog.Query {
	q := catalog.Query{Prefix: f.prefix, Log: control.StoredName(f.log)}
	const levels = 3
	hasPartOfName := strings.Count(f.prefix, "/") == levels-1 && !strings.HasSuffix(f.prefix, "/")
	if hasPartOfName { // the index is not in order of real names
		q.Prefix = wholeLevels(f.prefix)
	}
	if reach := reachOf(claims); strings.HasPrefix(reach, q.Prefix) {
		q.Prefix = reach
	}
	scope := wholeLevels(q.Prefix)
	everyLog := scope + strings.Repeat("*/", max(levels-1-strings.Count(scope, "/"), 0)) + "*"
	if hasPartOfName || f.search != "" || !f.granted(everyLog) {
		q.Match = func(log string) bool {
			return a.nameStartsWith(log, f.prefix) && a.nameContains(log, f.search) && f.granted(log)
		}
	}
	return q
}

// wholeLevels returns a prefix up to its last slash.
func wholeLevels(prefix string) string { return prefix[:strings.LastIndexByte(prefix, '/')+1] }

// reachOf returns the "tenant/namespace/" or "tenant/" that has all of a token's grants, or "".
func reachOf(claims *token.Claims) (reach string) {
	for i := range claims.Grants {
		literal, _, _ := strings.Cut(claims.Grants[i].Resource, "*")
		if i == 0 {
			reach = wholeLevels(literal)
		}
		for !strings.HasPrefix(literal, reach) {
			reach = wholeLevels(strings.TrimSuffix(reach, "/"))
		}
	}
	return reach
}
