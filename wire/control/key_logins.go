// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"margay.dev/wire/token"
)

// KeyLogins lists how Kafka clients may log in as an API key without sending it.
type KeyLogins struct {
	SCRAM            bool   `json:"scram,omitempty" doc:"Kafka clients may use the key as a SCRAM password"`
	Subject          string `json:"subject,omitempty" doc:"The subject (RFC 2253) of the Kafka client certificates that act as this key; for those without one, URI:NAME or DNS:NAME. Only operators may set it"`
	SubjectNamespace string `json:"subject_namespace,omitempty" doc:"The namespace of those clients. Default: the only one that the grants name, or else default"`
}

// KeyUpdate changes the [KeyLogins] of an API key. A nil field changes nothing.
type KeyUpdate struct {
	SCRAM            *bool   `json:"scram,omitempty" doc:"Add or remove the SCRAM verifiers"`
	Secret           string  `json:"secret,omitempty" doc:"The key itself, which adding verifiers needs. It is not stored"`
	Subject          *string `json:"subject,omitempty" doc:"The subject of client certificates, which only operators may set; empty removes it"`
	SubjectNamespace string  `json:"subject_namespace,omitempty" doc:"With subject: the namespace of those clients. Default: the current one, or as for a new key"`
}

// UpdateKey changes an API key's logins, and ends the connections of one that it removes or replaces.
func (t Tenancy) UpdateKey(ctx context.Context, tenant, name string, update KeyUpdate) (APIKey, error) {
	return fetch[APIKey](ctx, t.client, http.MethodPatch, t.Keys(tenant).path+pathLevel(name), 0, update)
}

// SoleNamespace returns the one namespace that stored grants name, or else the default namespace.
func SoleNamespace(grants []token.Grant) string {
	var namespaces []string
	for _, g := range grants {
		if levels := strings.Split(g.Resource, "/"); len(levels) == 3 && levels[1] != "*" {
			namespaces = append(namespaces, levels[1])
		}
	}
	namespaces = slices.Compact(namespaces)
	if len(namespaces) == 1 {
		return namespaces[0]
	}
	return DefaultNamespace
}

// SoleTenant returns the tenant in which the holder of stored grants works by default. That is its own, unless
// its grants on logs all name one other tenant.
func SoleTenant(own string, grants []token.Grant) string {
	onLogs := func(a token.Action) bool { return a != token.Admin && a != token.Metrics && a != token.Backup }
	var tenants []string
	for _, g := range grants {
		if slices.ContainsFunc(g.Actions, onLogs) {
			tenant, _, _ := strings.Cut(g.Resource, "/")
			tenants = append(tenants, tenant)
		}
	}
	tenants = slices.Compact(tenants)
	if len(tenants) == 1 && tenants[0] != "*" {
		return tenants[0]
	}
	return own
}
