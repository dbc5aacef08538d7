// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"slices"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// remnant returns the end of the lost copy of a shard that node has on disk, or zero if it has none.
// It reports false if node has yet to tell.
func (s *clusterState) remnant(a store.Shard, node string) (end brokerapi.Position, known bool) {
	r, up := s.live[node]
	if !up || r.Applied < a.Version {
		return end, false
	}
	if i := slices.IndexFunc(r.Remnants, func(x brokerapi.Remnant) bool { return x.Shard == a.Ref() }); i >= 0 {
		return r.Remnants[i].Position, !r.Remnants[i].Reading
	}
	return end, true
}

func (s *clusterState) hasRemnant(a store.Shard, node string) bool {
	end, _ := s.remnant(a, node)
	return end.Length > 0
}

// bestRemnant returns the lost member with the most recent copy on disk, or "" if none has a copy.
// It reports false if a broker that may be running has yet to tell.
func (s *clusterState) bestRemnant(a store.Shard) (best string, furthest brokerapi.Position, known bool) {
	if a.Replication == nil || s.Logs[a.Log].Storage == control.StorageMemory {
		return "", furthest, true
	}
	for _, node := range a.Lost() {
		if !mayRun(s.brokers[node]) || !a.Replication.WantsRemnant(node) {
			continue
		}
		end, known := s.remnant(a, node)
		if !known {
			return "", furthest, false
		}
		if end.Compare(furthest) > 0 {
			best, furthest = node, end
		}
	}
	return best, furthest, true
}
