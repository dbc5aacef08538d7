// SPDX-License-Identifier: Apache-2.0

// Package keyindex maps each key of a shard to the position of its newest record. The index is
// built from committed batches, held in memory, and saved as a snapshot file in the shard's
// directory. It can always be rebuilt from the log.
//
// This package is not an API: it changes freely between releases.
package keyindex
