// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package descriptors

// ProcessLimit returns 0, because the limit is unknown on this system.
func ProcessLimit() int { return 0 }
