// SPDX-License-Identifier: Apache-2.0

package broker

import "margay.dev/wire/control"

// RecordsOfUnknownOrigin returns how many records a topic's retention has kept in each shard that the
// broker leads, because they were stored without their origin. It omits shards without any.
func (b *Broker) RecordsOfUnknownOrigin() map[control.ShardRef]int64 {
	kept := map[control.ShardRef]int64{}
	for _, s := range b.host.Shards() {
		if n := s.RecordsOfUnknownOrigin(); n > 0 {
			kept[s.Ref] = n
		}
	}
	return kept
}
