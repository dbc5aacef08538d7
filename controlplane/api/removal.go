// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/internal/tenancy"
	"margay.dev/wire/control"
)

// removeNode removes a node together with the API keys of its data directory.
func (a *API) removeNode(ctx context.Context, m *coordinator.Coordinator, node string) (out control.NodeRemoval, err error) {
	of(ctx).intent.Entry.Action = "remove-node" // both routes are the same action
	keys := a.cfg.Tenancy
	if keys == nil {
		return out, m.RemoveNode(ctx, node)
	}
	err = m.RemoveNodeWith(ctx, node, func(tx *store.Tx) string {
		out.Keys = keys.RetireNodeKeys(tx, node, claimsOf(ctx).Subject)
		return describeKeys(out.Keys)
	})
	if node == keys.Node { // this process is about to exit, so a wait would lose the response
		return out, err
	}
	if err == nil && keys.AwaitBrokers != nil && slices.ContainsFunc(out.Keys, func(k control.NodeKey) bool { return k.Revoked }) {
		keys.AwaitBrokers(ctx, keys.Store.Head().Version)
	}
	return out, err
}

// describeKeys continues the event of a removal, which outlasts a lost response.
func describeKeys(keys []control.NodeKey) string {
	var text strings.Builder
	for _, k := range keys {
		if k.Revoked {
			fmt.Fprintf(&text, "; its API key %s was revoked", k.Name)
		} else {
			fmt.Fprintf(&text, "; its API key %s was kept, because %s", k.Name, k.Reason)
		}
	}
	return text.String()
}

// originOf describes where a request came from. A caller that forges the headers can only make its own
// key count as used elsewhere.
func originOf(r *http.Request) tenancy.Origin {
	ip := func(address string) netip.Addr {
		parsed, _ := netip.ParseAddrPort(address) // an invalid one counts as another host
		return parsed.Addr().Unmap()
	}
	relays := slices.Contains([]string{"margay-gateway", "margay-kafka", "margay-schema-registry"}, r.UserAgent())
	o := tenancy.Origin{
		Remote:  ip(r.RemoteAddr),
		Relayed: relays || r.Header.Get("X-Forwarded-For")+r.Header.Get("Forwarded") != "",
	}
	if local, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok {
		o.Local = ip(local.String())
	}
	return o
}
