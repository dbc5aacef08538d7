// SPDX-License-Identifier: Apache-2.0

// Package narrow has the rules for narrow grants, which are limited to some record keys. Such a grant
// gives no access to what the clients of a log or a namespace share, such as the names of groups.
package narrow

import (
	"slices"
	"strings"

	"margay.dev/wire/token"
)

// AllowsSomeWholeLog is like [token.Claims.AllowsSome] for any one of the actions, but ignores narrow grants.
func AllowsSomeWholeLog(claims *token.Claims, tenant, namespace string, actions ...token.Action) bool {
	whole := token.Claims{Grants: slices.DeleteFunc(slices.Clone(claims.Grants), isNarrow)}
	return slices.ContainsFunc(actions, func(a token.Action) bool { return whole.AllowsSome(a, tenant, namespace) })
}

// Consumes reports whether the claims have a narrow grant of consume on any log.
func Consumes(claims *token.Claims) bool {
	return slices.ContainsFunc(claims.Grants, func(g token.Grant) bool {
		return isNarrow(g) && slices.Contains(g.Actions, token.Consume)
	})
}

func isNarrow(g token.Grant) bool { return len(g.Keys) > 0 }

// Separators are the characters that may follow the holder's name in a name that it owns. Without one,
// the holder d1 would own the names of d10.
const Separators = "-._"

// Owns reports whether the holder of a narrow grant may take the name of a group or a Kafka
// transactional id. The name must be the holder's, or begin with that and one of the [Separators].
func Owns(holder, name string) bool {
	rest, found := strings.CutPrefix(name, holder)
	if !found || holder == "" {
		return false
	}
	return rest == "" || strings.Contains(Separators, rest[:1])
}
