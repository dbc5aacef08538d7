// SPDX-License-Identifier: Apache-2.0

package shard_test

// newEntries lasts until fork_test.go is ported.
func (*log) newEntries(int) (types map[int]int, disguised int) { return nil, 0 }
