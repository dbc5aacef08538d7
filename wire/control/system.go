// SPDX-License-Identifier: Apache-2.0

package control

import "margay.dev/wire/token"

const (
	// KafkaGroupsLog is the full name of the cache that holds the members and offsets of Kafka
	// consumer groups. The control plane creates it on first use. See [token.SystemTenant].
	KafkaGroupsLog = token.SystemTenant + "/_kafka/_groups"
	// KafkaGroupsShards is the number of its shards.
	KafkaGroupsShards = 8
	// SchemasLog is the full name of the cache that holds the schema registry's state, in one shard. The
	// first broker that serves the registry has it created.
	SchemasLog = token.SystemTenant + "/_schemas/_registry"
)

// IsSystemLog reports whether a full name is that of a log in which Margay keeps its own state.
func IsSystemLog(name string) bool { return name == KafkaGroupsLog || name == SchemasLog }

// System reports whether the log holds Margay's own state, and so belongs to no tenant.
func (l *Log) System() bool { return l.Tenant == token.SystemTenant }
