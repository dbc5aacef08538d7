// SPDX-License-Identifier: Apache-2.0

// Package replication explores the replication and election protocol of one shard. It consists of
// tests only, and has two models. In an electorate, three to five brokers elect their leader, while
// the catalog proposes any change and returns to earlier states. In a world, the control plane names
// the leader of three brokers, as it does until a cluster has been upgraded. The files of that model
// begin with "appointed", and the other model uses none of them.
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
