// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"margay.dev/router"
	"margay.dev/wire/control"
)

// BlockedProcessors returns the names of the processors that have a blocked shard, by the full name of
// their state. It examines only the shards that the broker leads, and waits for none.
func (b *Broker) BlockedProcessors() map[string]string {
	blocked := map[string]string{}
	routes := b.Routes().Load()
	for _, s := range b.host.Shards() {
		p := s.Processor()
		if p == nil || len(p.Blocked) == 0 {
			continue
		}
		l, found := routes.ByID(router.LogID(s.Ref.Log))
		if !found {
			continue
		}
		if info, ok := l.Info.(*control.Log); ok && info.Preset == control.PresetCache {
			blocked[l.Name] = p.Name
		}
	}
	return blocked
}
