// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"net/http"
	"net/url"

	"margay.dev/wire/token"
)

// Manifest is the configuration of tenants, as exported and applied. It contains no API keys.
type Manifest struct {
	Tenants []TenantManifest `json:"tenants,omitempty"`
}

// TenantManifest is one tenant of a [Manifest].
type TenantManifest struct {
	Name       string              `json:"name"`
	Quota      *Quota              `json:"quota,omitempty"`
	Roles      []RoleSpec          `json:"roles,omitempty"`
	Providers  []ProviderSpec      `json:"providers,omitempty"`
	Namespaces []NamespaceManifest `json:"namespaces,omitempty"`
}

// NamespaceManifest is one namespace of a [Manifest].
type NamespaceManifest struct {
	Name    string        `json:"name"`
	Streams []LogManifest `json:"streams,omitempty"`
	Caches  []LogManifest `json:"caches,omitempty"`
	Queues  []LogManifest `json:"queues,omitempty"`
}

// LogManifest is one log of a [Manifest]. An existing log keeps the settings that it omits.
type LogManifest struct {
	LogSpec
	Quota     *Quota             `json:"quota,omitempty"`
	Groups    []GroupManifest    `json:"groups,omitempty" doc:"Absent in an export"`
	Schedules []ScheduleManifest `json:"schedules,omitempty" doc:"Only for a log with keep unsettled. Absent in an export"`
}

// GroupManifest is a consumer group of a [LogManifest]. A new group's omitted settings take their defaults.
type GroupManifest struct {
	Name string `json:"name"`
	From string `json:"from,omitempty" doc:"Where a new group starts: earliest (the default), latest or an RFC 3339 time"`
	GroupSettings
}

// ScheduleManifest is a schedule of a [LogManifest]. It has either Cron or Every.
type ScheduleManifest struct {
	Name  string   `json:"name"`
	Cron  string   `json:"cron,omitempty"`
	Zone  string   `json:"zone,omitempty" doc:"IANA time zone of cron. Default UTC"`
	Every Duration `json:"every,omitempty"`
	EncodedValue
	Headers  []HeaderManifest `json:"headers,omitzero"`
	TTL      Duration         `json:"ttl,omitempty" doc:"Of each message"`
	Priority int              `json:"priority,omitempty"`
}

// HeaderManifest is a header of a schedule's messages.
type HeaderManifest struct {
	Key string `json:"key"`
	EncodedValue
}

// EncodedValue is a value that need not be UTF-8.
type EncodedValue struct {
	Value    string `json:"value,omitempty"`
	Encoding string `json:"encoding,omitempty" doc:"text (the default) or base64"`
}

// Diff lists what applying a [Manifest] changes.
type Diff struct {
	Digest  string      `json:"digest" doc:"Identifies these changes"`
	Changes []DiffEntry `json:"changes"`

	Losses   []string `json:"losses,omitempty" doc:"The data that the changes can permanently delete or skip"`
	Warnings []string `json:"warnings,omitempty" doc:"Grants on tenants or namespaces that do not exist, and filters and cron expressions that are probably mistaken"`
}

// DiffEntry is the creation or update of one resource.
type DiffEntry struct {
	Action string   `json:"action" doc:"create or update"`
	Kind   string   `json:"kind"`
	Name   string   `json:"name"`
	Fields []string `json:"fields,omitempty" doc:"Each changed field with its old and new value"`
}

// YAMLType is the media type of a manifest's file. It covers JSON too.
const YAMLType = "application/yaml"

// yamlBody is the body of a request that is sent as it is, with [YAMLType].
type yamlBody []byte

// ApplyOptions qualify [Tenancy.ApplyFile]. They match the flags of `margay apply`.
type ApplyOptions struct {
	// Tenant, if set, is the only tenant that the file may name. Only operators may leave it empty.
	Tenant string
	// DryRun only validates the file and returns the changes.
	DryRun bool
	// Confirm consents to [Diff.Losses]. Without consent, a file that has any is [code.BadRequest].
	Confirm bool
	// Digest, if set, is that of a dry run, and consents to its losses. If the changes differ by now, the
	// error is [code.Conflict].
	Digest string
	// MoveKeys lets the file add shards to streams and queues; see [LogPatch.MoveKeys].
	MoveKeys bool
}

// ApplyFile applies the contents of a file for `margay apply`, in YAML or JSON, and returns the changes. It
// deletes no resource. If the file is invalid, or omits a setting that an existing group, schedule, role,
// provider or quota has, it changes nothing and returns [code.BadRequest]. An interrupted call may have made
// some of the changes; repeating it makes the rest. The client's timeout must cover all of them.
func (t Tenancy) ApplyFile(ctx context.Context, file []byte, o ApplyOptions) (Diff, error) {
	query := fmt.Sprintf("dry_run=%t&confirm=%t&move_keys=%t&digest=%s", o.DryRun, o.Confirm, o.MoveKeys, url.QueryEscape(o.Digest))
	return fetch[Diff](ctx, t.client, http.MethodPost, scopePath(o.Tenant)+"/apply?"+query, 0, yamlBody(file))
}

// withEmptyLists returns the body of a request for m. Unlike m's own JSON, it has the lists that are empty but
// not nil, because only those remove a role's grants, or a provider's mappings or blocked users.
func withEmptyLists(m Manifest) json.RawMessage {
	type role struct {
		RoleSpec
		Grants []token.Grant `json:"grants,omitzero"`
	}
	type provider struct {
		ProviderSpec
		Mappings []RoleMapping `json:"mappings,omitzero"`
		Blocked  []string      `json:"blocked,omitzero"`
	}
	type tenant struct {
		TenantManifest
		Roles     []role     `json:"roles,omitempty"`
		Providers []provider `json:"providers,omitempty"`
	}
	tenants := make([]tenant, len(m.Tenants))
	for i, t := range m.Tenants {
		tenants[i].TenantManifest = t
		for _, r := range t.Roles {
			tenants[i].Roles = append(tenants[i].Roles, role{r, r.Grants})
		}
		for _, p := range t.Providers {
			tenants[i].Providers = append(tenants[i].Providers, provider{p, p.Mappings, p.Blocked})
		}
	}
	// GroupSettings writes false and "0s", as a response must. Here that would reset a setting that m omits.
	groups := jsonv2.MarshalFunc(func(g GroupManifest) ([]byte, error) {
		return jsonv2.Marshal(g, json.DefaultOptionsV1(), jsonv2.OmitZeroStructFields(true))
	})
	body, _ := jsonv2.Marshal(map[string]any{"tenants": tenants}, json.DefaultOptionsV1(), jsonv2.WithMarshalers(groups)) // plain data
	return body
}
