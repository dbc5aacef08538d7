// SPDX-License-Identifier: Apache-2.0

// Package batch builds, validates and reads record batches. Producers, the disk, followers and
// subscribers all use the same encoding, defined in docs/formats/batch.md. Any other input is
// rejected.
//
// The package does no I/O, reads no clock and starts no goroutines.
//
// This package is not an API: it changes freely between releases.
package batch
