// SPDX-License-Identifier: Apache-2.0

package control

// TimeQuery is a search for a record of one shard by its timestamp. Timestamps may be in any order.
type TimeQuery struct {
	// Millis selects the first record whose timestamp is at least this, in Unix milliseconds.
	Millis int64
	// Largest selects, among those, the first one with the greatest timestamp instead.
	Largest bool
}

// TimeMatch is the record that a [TimeQuery] selects.
type TimeMatch struct {
	Offset uint64
	Millis int64 // its timestamp
}
