// SPDX-License-Identifier: Apache-2.0

package routing

import (
	"maps"
	"slices"

	"margay.dev/client/internal/link"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Unreachable returns why a class of traffic has no connection to the leader of one of the shards, or
// nil if no such failure is known. Without shards, it covers the whole log. If no leader is known, as for
// the zero log, it covers the broker that [Router.Any] chooses.
func (r *Router) Unreachable(class link.Class, log batch.LogID, shards ...uint32) *code.Error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, address := range r.addressesOf(log, shards) {
		key := sharedKey(address)
		if shared := r.sharedConn(address); shared != nil {
			if r.takes(shared, class) || shared.Tolerates(class) {
				continue
			}
			key = furtherKey(address, class)
		}
		l := r.links[key]
		if l == nil {
			continue
		}
		if err := l.Unreachable(); err != nil {
			return err
		}
	}
	return nil
}

// addressesOf returns the brokers that [Router.Unreachable] covers. The caller holds r.mu.
func (r *Router) addressesOf(log batch.LogID, shards []uint32) (addresses []string) {
	if l := r.logs[log]; l != nil {
		if len(shards) == 0 {
			shards = slices.Sorted(maps.Keys(l.shards))
		}
		for _, n := range shards {
			if s := l.shards[n]; s != nil && s.Address != "" {
				addresses = append(addresses, s.Address)
			}
		}
	}
	if len(addresses) == 0 {
		return []string{r.preferred}
	}
	return addresses
}
