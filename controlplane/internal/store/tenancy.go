// SPDX-License-Identifier: Apache-2.0

package store

import (
	"encoding/hex"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/trust"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const (
	kindRole       = "role"
	kindProvider   = "provider"
	kindQuota      = "quota"
	kindRevocation = "revocation"

	// revocationLife is the least time that brokers are told of a revocation. It exceeds a token's
	// life by a margin for clock skew.
	revocationLife = time.Hour
	// keptRevocations are listed regardless of age, so that brokers can repair a restored catalog.
	keptRevocations = 1000

	// signingKeyPrefix precedes the id of a removed signing key in the list of revocations.
	signingKeyPrefix = "signing-key/"

	// AdminKeyName names the key that a cluster derives from its secret.
	AdminKeyName = "admin"
)

// tenancy is the part of a [State] that decides who may do what.
type tenancy struct {
	Tenants, Namespaces Table[control.ScopeSpec]
	Roles               Table[control.RoleSpec]
	Providers           Table[control.ProviderSpec]
	// Quotas are named "namespace/log". The tenant's own has an empty name.
	Quotas Table[control.Quota]
	// Invitations have no tenant.
	Invitations Table[Invitation]
	// Standbys have no tenant.
	Standbys Table[Standby]

	readOnly    Table[control.ReadOnly]
	members     Table[Member]
	authority   Table[trust.Authority]
	revocations Table[revocation]
	retention   Table[control.AuditRetention]
	tables      map[string]anyTable // by kind

	keyIDs    map[string]map[string]string // by tenant and name
	logins    brokerapi.LoginIndex
	scrapers  map[string]time.Time
	logCounts map[string]int // by "tenant" and by "tenant/namespace"
	access    *brokerapi.Access
}

type revocation struct {
	// Permanent is set for the admin key, which an instance would otherwise add again, and for a member.
	Permanent bool `json:"permanent,omitempty"`
}

func (st *State) initTenancy() {
	st.tenancy = tenancy{
		tables: map[string]anyTable{}, keyIDs: map[string]map[string]string{}, logins: brokerapi.LoginIndex{},
		scrapers: map[string]time.Time{}, logCounts: map[string]int{}, access: &brokerapi.Access{},
	}
	st.Tenants = newTable[control.ScopeSpec](st, "tenant")
	st.Namespaces = newTable[control.ScopeSpec](st, "namespace")
	st.Roles = newTable[control.RoleSpec](st, kindRole)
	st.Providers = newTable[control.ProviderSpec](st, kindProvider)
	st.Quotas = newTable[control.Quota](st, kindQuota)
	st.Invitations = newTable[Invitation](st, kindInvitation)
	st.Standbys = newTable[Standby](st, kindStandby)
	st.readOnly = newTable[control.ReadOnly](st, kindReadOnly)
	st.members = newTable[Member](st, kindMember)
	st.authority = newTable[trust.Authority](st, kindAuthority)
	st.revocations = newTable[revocation](st, kindRevocation)
	st.retention = newTable[control.AuditRetention](st, "audit_retention")

	// The default tenant and its default namespace exist without a row.
	setNested(st.Tenants.all(), "", control.DefaultTenant, newScope(control.DefaultTenant, time.Time{}))
	setNested(st.Namespaces.all(), control.DefaultTenant, control.DefaultNamespace, newScope(control.DefaultNamespace, time.Time{}))
}

func newScope(name string, created time.Time) Record[control.ScopeSpec] {
	return Record[control.ScopeSpec]{Spec: control.ScopeSpec{Name: name}, CreatedAt: created, Version: 1}
}

func (st *State) dropRow(kind, key string, d *delta) {
	if kind == KindSigningKey {
		delete(st.signingKeys, key)
	} else if t := st.tables[kind]; t != nil {
		t.drop(key)
		d.touchRow(kind, key)
	}
}

// Access returns the revocations, quotas and metrics keys as last loaded.
func (s *Store) Access() (a *brokerapi.Access) {
	s.Cached(func(st *State) { a = st.access })
	return a
}

// scopeLog creates the tenant and namespace of a new log, and removes the quota of a deleted one.
// A system log has neither.
func (tx *Tx) scopeLog(l *control.Log) {
	if l.System() {
		return
	}
	if l.Deleted {
		if tx.Names[catalog.NameOf(l)] == l.ID {
			tx.Quotas.Remove(tx, l.Tenant, l.Namespace+"/"+l.Name)
		}
		return
	}
	if !tx.Tenants.Has("", l.Tenant) {
		tx.Tenants.Put(tx, "", l.Tenant, newScope(l.Tenant, l.CreatedAt))
	}
	if !tx.Namespaces.Has(l.Tenant, l.Namespace) {
		tx.Namespaces.Put(tx, l.Tenant, l.Namespace, newScope(l.Namespace, l.CreatedAt))
	}
}

// admitScopes returns an error if a new log needs a tenant or a namespace beyond the limit.
func (st *State) admitScopes(l *control.Log) error {
	switch {
	case l.System():
	case !st.Tenants.Has("", l.Tenant):
		return st.Tenants.Admit("", 1)
	case !st.Namespaces.Has(l.Tenant, l.Namespace):
		return st.Namespaces.Admit(l.Tenant, 1)
	}
	return nil
}

func (st *State) countLog(l *control.Log, n int) {
	for _, scope := range []string{l.Tenant, l.Tenant + "/" + l.Namespace} {
		if st.logCounts[scope] += n; st.logCounts[scope] == 0 {
			delete(st.logCounts, scope)
		}
	}
}

// LogCount returns the number of logs in "tenant" or in "tenant/namespace".
func (st *State) LogCount(scope string) int { return st.logCounts[scope] }

// AdmitLogs returns an error if n more logs would put a tenant over a quota.
func (st *State) AdmitLogs(tenant string, n int, q control.Quota) error {
	if have := st.logCounts[tenant]; n > 0 && q.Logs > 0 && int64(have+n) > q.Logs {
		return code.New(code.TooMany, "the quota of tenant %s allows %d logs, and it would have %d", tenant, q.Logs, have+n).
			WithClass(code.ClassFatal).Retry(time.Minute)
	}
	return nil
}

// Revoked reports whether a token subject or source is listed as revoked.
func (st *State) Revoked(id string) bool { return st.revocations.Has("", id) }

// Revoke invalidates the tokens with the given subjects or sources. If a subject is that of an API
// key, or an id names a signing key, it also removes the key.
func (tx *Tx) Revoke(ids ...string) {
	for _, id := range ids {
		if id == "" || tx.Revoked(id) {
			continue
		}
		// The head's time never decreases, so a clock that is behind cannot make this the oldest.
		r := Record[revocation]{CreatedAt: time.UnixMicro(tx.next.Time).UTC()}
		r.Spec.Permanent = strings.HasPrefix(id, memberPrefix)
		if k, ok := tx.apiKeys[strings.TrimPrefix(id, "key/")]; ok {
			r.Spec.Permanent = k.Tenant == control.DefaultTenant && k.Name == AdminKeyName
			tx.removeAPIKey(k.ID)
		}
		tx.revokeInvitationsOf(id)
		if key, ok := strings.CutPrefix(id, signingKeyPrefix); ok {
			tx.removeRow(KindSigningKey, key)
		}
		tx.revocations.Put(tx, "", id, r)
	}
}

// TrimRevocations removes the revocations that brokers no longer need. It keeps those that disable
// a role, provider or login that a restore brought back.
func (tx *Tx) TrimRevocations(now time.Time) {
	all := tx.revocations.Of("")
	if len(all) <= keptRevocations {
		return
	}
	if !anyExpired(all, now) { // the usual case after a burst, which must not cost a sort
		return
	}
	ids := slices.SortedFunc(maps.Keys(all), func(a, b string) int { return all[b].CreatedAt.Compare(all[a].CreatedAt) })
	restored := map[string]bool{}
	tx.Roles.addRevoked(tx.State, restored)
	tx.Providers.addRevoked(tx.State, restored)
	for _, l := range tx.logins {
		restored[l.Source] = true
	}
	for _, id := range ids[keptRevocations:] {
		if expired(all[id], now) && !restored[id] {
			tx.revocations.Remove(tx, "", id)
		}
	}
}

func expired(r Record[revocation], now time.Time) bool {
	return !r.Spec.Permanent && now.Sub(r.CreatedAt) > revocationLife
}

func anyExpired(all map[string]Record[revocation], now time.Time) bool {
	for _, r := range all {
		if expired(r, now) {
			return true
		}
	}
	return false
}

// RoleGrants returns the grants of a tenant's roles and the sources that a token with them must
// carry. It skips a role that is missing, or that a restore brought back after its revocation.
func (st *State) RoleGrants(tenant string, roles []string) (grants []token.Grant, sources []string) {
	for _, name := range roles {
		if r, ok := st.Roles.Of(tenant)[name]; ok && !st.Revoked(r.Source) {
			grants, sources = append(grants, r.Spec.Grants...), append(sources, r.Source)
		}
	}
	return grants, sources
}

// RoleGrants is [State.RoleGrants] on the state as last loaded.
func (s *Store) RoleGrants(tenant string, roles []string) (grants []token.Grant, sources []string) {
	s.Cached(func(st *State) { grants, sources = st.RoleGrants(tenant, roles) })
	return grants, sources
}

// KeyIDs maps the names of a tenant's API keys to their ids. The caller must not modify the map.
func (st *State) KeyIDs(tenant string) map[string]string { return st.keyIDs[tenant] }

// Key returns the API key with an id. The caller must not modify its slices.
func (st *State) Key(id string) (catalog.APIKey, bool) {
	k, ok := st.apiKeys[id]
	return k, ok
}

// Keys yields all API keys, in no order. The caller must not modify their slices.
func (st *State) Keys() iter.Seq[catalog.APIKey] { return maps.Values(st.apiKeys) }

// Login returns the login with a name, or the zero value. After a restore, its source may be revoked.
func (st *State) Login(name brokerapi.LoginName) brokerapi.Login { return st.logins[name] }

// PutKey adds or replaces an API key.
func (tx *Tx) PutKey(k catalog.APIKey) { tx.writes[rowID{KindAPIKey, k.ID}] = k }

// NextVersion returns the version that the commit will have.
func (tx *Tx) NextVersion() uint64 { return tx.next.Version }

func (st *State) putKey(k catalog.APIKey, d *delta) {
	st.logins.Replace(k.ID, brokerKey(st.apiKeys[k.ID]), brokerKey(k))
	st.apiKeys[k.ID] = k
	d.keys = append(d.keys, k.ID)
	setNested(st.keyIDs, k.Tenant, k.Name, k.ID)
	if OnlyScrapes(&k) {
		hash := hex.EncodeToString(k.Hash)
		st.scrapers[hash] = k.ExpiresAt
		d.access = append(d.access, rowID{kindScraper, hash})
	}
}

func (st *State) dropKey(id string, d *delta) {
	if k, ok := st.apiKeys[id]; ok {
		delete(st.apiKeys, id)
		st.logins.Replace(id, brokerKey(k), brokerapi.Key{})
		d.keys = append(d.keys, id)
		deleteNested(st.keyIDs, k.Tenant, k.Name)
		hash := hex.EncodeToString(k.Hash)
		if _, scrapes := st.scrapers[hash]; scrapes {
			delete(st.scrapers, hash)
			d.access = append(d.access, rowID{kindScraper, hash})
		}
	}
}

// OnlyScrapes reports whether a key is one that /metrics accepts in place of a token.
func OnlyScrapes(k *catalog.APIKey) bool {
	claims := token.Claims{Grants: k.Grants}
	return len(k.Roles) == 0 && len(k.Grants) == 1 &&
		slices.Equal(k.Grants[0].Actions, []token.Action{token.Metrics}) && claims.MayScrape()
}
