// SPDX-License-Identifier: Apache-2.0

// Package explore checks Kafka transactions with margay.dev/cluster/tests/explore. Its tests drive the shipped
// cores of a coordinator, two shards and a group, inject every fault at every step, and judge what a
// producer and the readers see.
//
// It is a module of its own because it imports both the listener's internal packages and the broker.
package explore
