// SPDX-License-Identifier: Apache-2.0

package token

import (
	"slices"
	"strings"

	"margay.dev/wire/internal/namehash"
)

// A prefix grant, such as "acme/prod/shop-*", matches the names that users know. The log of a Kafka
// topic may be stored under another: "Shop" is stored as "shop-" and a hash, which the grant must not
// match. Resources are stored names, so a prefix matches one with a hash only through [Names].

// Names finds the real names of logs.
type Names interface {
	// RealName returns the full name by which users know a log, given its stored full name. It
	// reports false if there is no such log. It is called during authorization, possibly under the
	// caller's locks, so it must not block.
	RealName(log string) (string, bool)
}

// UseNames lets prefix grants match logs whose stored names have a hash. Without it, they match no
// such log. Call it before the claims are shared.
func (c *Claims) UseNames(n Names) {
	if slices.ContainsFunc(c.Grants, func(g Grant) bool { return isPrefix(baseName(g.Resource)) }) {
		c.names = n
	}
}

// Naming returns claims for a request that gives a log's real name. They differ from c only if that
// log does not exist, so that a prefix grant can create it. Both names are full names.
func (c *Claims) Naming(log, realName string) *Claims {
	// A prefix grant cannot create a log that is named like a stored name: it would take the place
	// of a topic that the grant may not cover.
	if c.names == nil || log == realName {
		return c
	}
	named := *c
	named.names = plannedName{c.names, log, realName}
	return &named
}

type plannedName struct {
	existing      Names
	log, realName string
}

func (p plannedName) RealName(log string) (string, bool) {
	name, exists := p.existing.RealName(log)
	if !exists && log == p.log {
		return p.realName, true
	}
	return name, exists
}

func isPrefix(level string) bool { return len(level) > 1 && level[len(level)-1] == '*' }

func baseName(resource string) string { return resource[strings.LastIndexByte(resource, '/')+1:] }

// matchesPrefix reports whether the last level of a pattern is a prefix of a log's real name.
func matchesPrefix(level, log string, names Names) bool {
	if !isPrefix(level) {
		return false
	}
	if namehash.HasSuffix(log) {
		exists := false
		if names != nil {
			log, exists = names.RealName(log)
		}
		if !exists {
			return false
		}
	}
	return strings.HasPrefix(baseName(log), level[:len(level)-1])
}
