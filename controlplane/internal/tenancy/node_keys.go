// SPDX-License-Identifier: Apache-2.0

package tenancy

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

// This file decides what becomes of the API key in a node's data directory when the node is removed.
// Users copy that key, so it is revoked only if nothing suggests that another host has it.

// noteWait bounds the delay of a key's first login from another host.
const noteWait = time.Second

// Origin describes where a login came from.
type Origin struct {
	Remote, Local netip.Addr // the two ends of the connection
	// Relayed is set if a gateway, a Kafka listener or a proxy sent it for a caller at an unknown address.
	Relayed bool
}

// isOn reports whether the login came from the host of a node. address is the node's host:port, and
// served reports whether the node itself received the login.
func (o Origin) isOn(address string, served bool) bool {
	host, _, _ := net.SplitHostPort(address) // a single node has none
	ip, _ := netip.ParseAddr(host)           // a name matches nothing, which keeps the key
	switch {
	case o.Relayed || !o.Remote.IsValid():
		return false
	case o.Remote == ip.Unmap():
		return true
	}
	// Nodes that advertise loopback all run on one host.
	return (served || ip.IsLoopback() || host == "localhost") && (o.Remote.IsLoopback() || o.Remote == o.Local)
}

// RecordOrigin notes if a valid API key from a node's data directory was used from another host. It stores
// that at once, because another instance may be about to remove the node. If that fails, a flush does.
func (s *Service) RecordOrigin(ctx context.Context, apiKey string, from Origin) {
	id, _ := identity.KeyID(apiKey)
	var isNews bool
	s.Store.Cached(func(st *store.State) {
		k, _ := st.Key(id)
		isNews = k.Node != "" && !k.UsedElsewhere && !from.isOn(st.Member(k.Node).Address, k.Node == s.Node)
	})
	if !isNews {
		return
	}
	if _, known := s.elsewhere.LoadOrStore(id, true); known { // an outage must not delay every login
		return
	}
	ctx, cancel := context.WithTimeout(store.WithIntent(ctx, nil), noteWait) // a login has no audit entry
	defer cancel()
	_ = s.Store.Transact(ctx, func(tx *store.Tx) error {
		if k, ok := tx.Key(id); ok && s.markElsewhere(&k) {
			tx.PutKey(k)
		}
		return nil
	})
}

// markElsewhere adds to k what this instance has seen, and reports whether that changed it.
func (s *Service) markElsewhere(k *catalog.APIKey) bool {
	if _, seen := s.elsewhere.Load(k.ID); !seen || k.UsedElsewhere {
		return false
	}
	k.UsedElsewhere = true
	return true
}

// RetireNodeKeys revokes the keys of a member's data directories within the transaction that removes it,
// and reports on each. caller is the subject of the request's token.
func (s *Service) RetireNodeKeys(tx *store.Tx, node, caller string) (keys []control.NodeKey) {
	member := tx.Member(node)
	if member.ID == "" {
		return nil
	}
	ids := tx.KeyIDs(control.DefaultTenant)
	var revoked []string
	for _, name := range slices.Sorted(maps.Keys(ids)) {
		k, _ := tx.Key(ids[name])
		if k.Node != node && (k.Node != "" || name != store.MemberKeyName(member.ID)) {
			continue
		}
		reason := s.reasonToKeep(tx.State, k, caller, revoked)
		if reason == "" {
			tx.Revoke(k.Subject())
			revoked = append(revoked, k.ID)
		}
		keys = append(keys, control.NodeKey{Name: name, Revoked: reason == "", Reason: reason})
	}
	if k, ok := tx.Key(ids[store.SingleKeyName]); ok && k.Node == "" && len(keys) == 0 && tx.HasRun(node) {
		keys = append(keys, control.NodeKey{Name: k.Name, Reason: "it belongs to the cluster's first node, and no record shows whether this is that node"})
	}
	return keys
}

// reasonToKeep returns "" if a key is to be revoked, in addition to those with the given ids.
func (s *Service) reasonToKeep(st *store.State, k catalog.APIKey, caller string, revoked []string) string {
	s.markElsewhere(&k)
	switch {
	case k.Subject() == caller:
		return "this request used it"
	case k.UsedElsewhere:
		return "it has been used from another host, or through a gateway or Kafka listener"
	case k.Node == "" && !s.backlog.lastUse(&k).IsZero():
		return "it has been used, and is too old for a record of the hosts that used it"
	}
	for _, id := range st.KeyIDs(control.DefaultTenant) {
		if other, _ := st.Key(id); id != k.ID && !slices.Contains(revoked, id) && s.operates(st, &other, nil) {
			return ""
		}
	}
	return "it is the last operator key"
}
