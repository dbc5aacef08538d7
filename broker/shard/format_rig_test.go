// SPDX-License-Identifier: Apache-2.0

package shard

// These names last until note_test.go and fork_test.go are ported.

const FormatFields = 4

var (
	NewTestCore   = New
	appendFormat3 = appendDisguised
)

func AtFormat(_ *int, cfg Config) Config { return cfg }
