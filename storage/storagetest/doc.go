// SPDX-License-Identifier: Apache-2.0

// Package storagetest tests implementations of storage.Log. It provides a conformance suite, a
// reference model, and a writer that assigns batches as a leader does.
//
// This package is not an API: it changes freely between releases.
package storagetest
