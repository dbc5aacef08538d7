// SPDX-License-Identifier: Apache-2.0

// Package simulate exposes the client's state machines to the simulator, which steps them
// without connections, clocks or goroutines. It is not meant for applications.
//
// This package is not an API: it changes freely between releases.
package simulate

import "margay.dev/client/internal/order"

// Line orders one publisher's batches for one shard, as in the client's publish lanes.
type Line[T any] = order.Line[T]

// Item is one batch in a Line.
type Item[T any] = order.Item[T]

// Done is a batch with its outcome.
type Done[T any] = order.Done[T]

// Config sets up a Line.
type Config = order.Config

// NewLine returns an empty line that is down.
func NewLine[T any](cfg Config) *Line[T] { return order.New[T](cfg) }
