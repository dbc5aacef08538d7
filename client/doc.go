// SPDX-License-Identifier: Apache-2.0

// Package client is the Go client for Margay. It reads and writes logs in three ways:
//
//   - As a stream, with [Client.StreamOf] and [Client.Subscribe].
//   - As a cache of the latest value per key, with [Client.CacheOf].
//   - As a work queue with consumer groups, with [Client.QueueOf]. [QueueOf.Work] runs a worker.
//
// [StreamOf.Process] combines them: it reads a stream, keeps state in a cache, and writes to other
// logs, exactly once.
//
// Those typed handles encode values as JSON, or with a [Codec]. [Client.Publisher], [Client.Cache] and
// [Client.Queue] take bytes, and have the remaining calls, such as batches, counters, locks and groups.
//
// To create logs or change their settings, use [margay.dev/client/admin]. To publish as part of a
// Postgres transaction, use [margay.dev/client/outbox]. To test a handler, use
// [margay.dev/client/clienttest]. To run a node inside a test, use [margay.dev/cluster/margaytest].
//
// # Connecting
//
// Create one [Client] with [Connect] or [ConnectNamed] and share it among goroutines. Addresses
// with the scheme margay:// use QUIC. On networks that block UDP, margay+tls:// uses TLS over TCP.
// [Client.Drain] finishes pending work and closes the client; [Client.Close] closes it at once.
// The client logs failures that no call returns to [log/slog.Default]; see [WithLogger].
//
// # Shards and failover
//
// A log is divided into shards (partitions), and a record's key selects its shard. Each shard has
// one leader at a time, and each new leader starts a new generation (leader epoch). In a cluster,
// the client discovers all brokers from any one of them and connects directly to the leaders, so it
// must be able to reach their advertised addresses. If a leader fails, publishers, subscriptions,
// watches and consumers continue with the next one automatically.
//
// # Errors
//
// Every error is or wraps an [*Error]. Test its code with [errors.Is], for example against
// [ErrNotFound]. Its [Class] tells what happened to the request:
//
//   - [Refused]: it was not applied, and may succeed later.
//   - [Fatal]: it was not applied, and would fail again.
//   - [Unknown]: it may have been applied.
//
// The client retries transient failures, including a full disk, until the deadline. A request that
// exceeds a limit on keys, producers, subscriptions or the like fails promptly instead.
package client
