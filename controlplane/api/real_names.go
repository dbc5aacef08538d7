// SPDX-License-Identifier: Apache-2.0

package api

import (
	"path"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humachi"

	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// useStoredName replaces a Kafka topic's real name in the path with the name of its log, which is all
// that handlers know. It returns the claims with which to authorize the request.
func useStoredName(ctx huma.Context, claims *token.Claims) *token.Claims {
	given := control.FullName(ctx.Param("tenant"), ctx.Param("namespace"), ctx.Param("name"))
	stored := control.StoredName(given)
	if stored == given || !control.ValidKafkaName(ctx.Param("name")) {
		return claims
	}
	r, _ := humachi.Unwrap(ctx)
	r.SetPathValue("name", path.Base(stored))
	return claims.Naming(stored, given)
}

// realName returns the full name by which users know a log.
func (a *API) realName(log string) string {
	if a.cfg.Tenancy != nil {
		if name, ok := a.cfg.Tenancy.Store.RealName(log); ok {
			return name
		}
	}
	return log
}

// kafkaNameOf returns the name of a log's Kafka topic, or "" if that is the log's own.
func (a *API) kafkaNameOf(log string) string {
	if name := a.realName(log); name != log {
		return path.Base(name)
	}
	return ""
}

// nameContains reports whether a log's stored or real name contains a text, in any case.
func (a *API) nameContains(log, text string) bool {
	text = strings.ToLower(text)
	return strings.Contains(log, text) || strings.Contains(strings.ToLower(a.realName(log)), text)
}

// nameStartsWith reports whether a log's stored or real name has a prefix.
func (a *API) nameStartsWith(log, prefix string) bool {
	return strings.HasPrefix(log, prefix) || strings.HasPrefix(a.realName(log), prefix)
}
