// SPDX-License-Identifier: Apache-2.0

package brokerapi

// Usage is one broker's use of one quota. Brokers exchange it through their heartbeats to divide
// the quota among themselves.
type Usage struct {
	// Scope is the name of a tenant, or the full name of a log.
	Scope string `json:"scope"`
	// Rates are bytes in, records in, bytes out and records out, per second.
	Rates       [4]float64 `json:"rates,omitzero"`
	StoredBytes int64      `json:"stored_bytes,omitempty"`
	Connections int64      `json:"connections,omitempty"`
}
