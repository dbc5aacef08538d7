// SPDX-License-Identifier: Apache-2.0

// Package replication explores the replication and election protocol of one shard. It consists of
// tests only. In its model, an electorate, three to five brokers elect their leader, while the catalog
// proposes any change and returns to earlier states. A run starts from a new shard, or from a stored one
// that the catalog has converted.
//
// The tests run the shipped replica.Core, replica.Leases and election rules over a model of the
// disks, the network and the clock. They check these guarantees in every state:
//
//   - S1: a generation is led once, by one broker.
//   - S2: a leader holds every batch that was committed in an earlier generation.
//   - S3: replicas agree below their high-water marks.
//   - S4: a leader that may serve shows everything that has been committed.
//   - S6: no leader holds a lease once its successor has been named.
//
// They also check that no healthy copy is declared lost, and that a write reaches all intact
// replicas after the faults stop.
package replication
