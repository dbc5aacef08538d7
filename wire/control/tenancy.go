// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"margay.dev/wire/token"
)

// Page is one page of a listing.
type Page[T any] struct {
	Items []T    `json:"items" nullable:"false"`
	Next  string `json:"next,omitempty" doc:"Cursor of the next page; absent on the last"`
}

// Revision holds the fields that the catalog sets on a resource.
type Revision struct {
	CreatedAt time.Time `json:"created_at,omitzero"`
	Version   uint64    `json:"version" doc:"Rises with every change; the ETag quotes it"`
}

// ETag returns the resource's entity tag.
func (r Revision) ETag() string { return ETag(r.Version) }

// ScopeSpec describes a tenant or a namespace to create.
type ScopeSpec struct {
	Name string `json:"name" example:"acme"`
}

// Scope is a tenant or a namespace.
type Scope struct {
	ScopeSpec
	Revision
}

// RoleSpec is a named set of grants.
type RoleSpec struct {
	Name   string        `json:"name" example:"device"`
	Grants []token.Grant `json:"grants,omitempty"`
}

// Role is a stored role.
type Role struct {
	RoleSpec
	Revision
	Warnings []string `json:"warnings,omitempty" doc:"Grants on tenants or namespaces that do not exist; only in the response to a change"`
}

// APIKeySpec describes an API key to create. The key has its own grants and those of its roles.
type APIKeySpec struct {
	Name      string        `json:"name" doc:"Unique in the tenant; replaces {id} in grants" example:"sensor-1"`
	Grants    []token.Grant `json:"grants,omitempty"`
	Roles     []string      `json:"roles,omitempty"`
	ExpiresIn *Duration     `json:"expires_in,omitempty" doc:"Default 365d; 0s means never"`
	KeyLogins
}

// APIKey describes an API key.
type APIKey struct {
	Name       string        `json:"name"`
	ID         string        `json:"id" doc:"The part of the key between its underscores; not secret"`
	Secret     string        `json:"secret,omitempty" doc:"The key itself; only in the response that creates it"`
	Grants     []token.Grant `json:"grants,omitempty"`
	Roles      []string      `json:"roles,omitempty"`
	ExpiresAt  time.Time     `json:"expires_at,omitzero"`
	LastUsedAt time.Time     `json:"last_used_at,omitzero" doc:"The latest exchange for a token, within a minute"`
	KeyLogins
	Revision
	Warnings []string `json:"warnings,omitempty" doc:"Grants on tenants or namespaces that do not exist; only in the response that creates the key"`
}

// ProviderSpec describes an OpenID Connect provider whose ID tokens and access tokens a tenant accepts.
type ProviderSpec struct {
	Name     string        `json:"name" example:"sso"`
	Issuer   string        `json:"issuer" doc:"An https URL; http is allowed on loopback" example:"https://login.example.com"`
	Audience string        `json:"audience" doc:"The client id or API name that tokens must be issued for" example:"margay"`
	CA       string        `json:"ca,omitempty" doc:"PEM certificates that verify the issuer. Default: the system's"`
	IDClaim  string        `json:"id_claim,omitempty" doc:"The claim that names the user and replaces {id}. Default sub"`
	Mappings []RoleMapping `json:"mappings,omitempty" doc:"A user who matches none is refused"`
	Blocked  []string      `json:"blocked,omitempty" doc:"Names of users who are refused"`

	AudienceClaim string `json:"audience_claim,omitempty" doc:"The claim that must hold the audience if a token has no aud, such as client_id for Cognito. Default: such tokens are refused"`
}

// RoleMapping gives a role to users whose claim equals or lists a value. The claims "scope" and "scp" may
// list their values with spaces between them.
type RoleMapping struct {
	Claim string `json:"claim" doc:"A claim's name, or a dotted path to a nested one" example:"groups"`
	Value string `json:"value" example:"engineering"`
	Role  string `json:"role" example:"device"`
}

// Provider is a stored OpenID Connect provider.
type Provider struct {
	ProviderSpec
	Revision
}

// QuotaDocument is a stored quota.
type QuotaDocument struct {
	Quota
	Revision
}

// SigningKey describes a key that signs tokens.
type SigningKey struct {
	ID       string    `json:"id"`
	State    string    `json:"state" doc:"pending, active or retiring. All three verify tokens"`
	ActiveAt time.Time `json:"active_at" doc:"When the key starts to sign"`
}

// Rotation asks for a new signing key.
type Rotation struct {
	Delay *Duration `json:"delay,omitempty" doc:"Time for verifiers to learn the key before it signs. Default 1m"`
}

// AuditOK is the result of an audited request that succeeded.
const AuditOK = "ok"

// AuditEntry records a change, a refused request, or a destructive command to a broker.
type AuditEntry struct {
	ID        uint64    `json:"id"`
	Time      time.Time `json:"time"`
	Actor     string    `json:"actor,omitempty" doc:"The caller's tenant/name; absent if unauthenticated"`
	Subject   string    `json:"subject,omitempty" doc:"The subject of the caller's token"`
	Address   string    `json:"address" doc:"The connection's peer"`
	Action    string    `json:"action" doc:"The operation's id"`
	Resource  string    `json:"resource" doc:"The path of the resource"`
	Result    string    `json:"result" doc:"ok or an error code"`
	Tenant    string    `json:"tenant,omitempty" doc:"The tenant whose administrators see the entry"`
	RequestID string    `json:"request_id,omitempty"`
	Repeats   int       `json:"repeats,omitempty" doc:"Further identical refusals, or further equal commands to a broker, that this entry stands for"`
	Node      string    `json:"node,omitempty" doc:"The broker that ran the command; absent if the control plane made the entry"`
	Detail    string    `json:"detail,omitempty" doc:"Positions or changed settings, in at most 400 bytes" example:"shards=0-1 before=12,9"`
	Key       string    `json:"key,omitempty" doc:"The random id that a broker gave the entry, which its log line has too"`
}

// AuditRetention bounds the audit log.
type AuditRetention struct {
	MaxAge     Duration `json:"max_age" doc:"At least 1m. Initially 90d" example:"90d"`
	MaxEntries int      `json:"max_entries" minimum:"100" maximum:"1000000" doc:"Applies separately to changes, to refusals and to the entries of brokers. Initially 20000" example:"20000"`
}

// Quota limits a tenant or a log across the whole cluster. A zero field means no limit.
type Quota struct {
	BytesIn     int64 `json:"bytes_in,omitempty" minimum:"0" doc:"Bytes written per second"`
	RecordsIn   int64 `json:"records_in,omitempty" minimum:"0" doc:"Records written per second"`
	BytesOut    int64 `json:"bytes_out,omitempty" minimum:"0" doc:"Bytes read per second"`
	RecordsOut  int64 `json:"records_out,omitempty" minimum:"0" doc:"Records read per second"`
	StoredBytes int64 `json:"stored_bytes,omitempty" minimum:"0" doc:"Bytes stored"`
	Logs        int64 `json:"logs,omitempty" minimum:"0" doc:"Streams, caches and queues; only for a tenant"`
	Connections int64 `json:"connections,omitempty" minimum:"0" doc:"Client connections; only for a tenant"`
}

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
	return fetch[APIKey](ctx, t.client, http.MethodPatch, tenantPath(tenant)+"/keys"+pathLevel(name), 0, update)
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

// TokenRequest is the request body of a token exchange.
type TokenRequest struct {
	APIKey string `json:"api_key" doc:"The API key" example:"mgk_..."`
}

// TokenResponse holds a token that both the brokers and the control plane accept.
type TokenResponse struct {
	Token     string    `json:"token"`
	ExpiresAt time.Time `json:"expires_at"`
	Instances string    `json:"instances,omitempty" doc:"In a cluster of joined nodes: URLs of the control plane, separated by commas"`
	Brokers   string    `json:"brokers,omitempty" doc:"In a cluster of joined nodes: addresses of the brokers, separated by commas"`
	CA        string    `json:"ca,omitempty" doc:"Once the cluster has begun to replace its CA: the trusted CAs in PEM, newest first"`
}

// Caller describes the holder of a token.
type Caller struct {
	Name     string   `json:"name" doc:"Name of the API key, or the user's id at a provider"`
	Tenant   string   `json:"tenant"`
	Operator bool     `json:"operator" doc:"Whether the caller may manage the cluster"`
	Admin    bool     `json:"admin" doc:"Whether the caller may manage its tenant's credentials"`
	Grants   []string `json:"grants" doc:"As ACTIONS:RESOURCE[:PATTERNS]"`
}
