// SPDX-License-Identifier: Apache-2.0

package host

// NextConnection numbers a Kafka connection. The result is above all earlier ones; see [shard.Publish.Connection].
func (h *Host) NextConnection() uint64 { return h.connections.Add(1) }

// IsConnection reports whether [Host.NextConnection] has returned a number.
func (h *Host) IsConnection(number uint64) bool { return number <= h.connections.Load() }
