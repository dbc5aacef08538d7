// SPDX-License-Identifier: Apache-2.0

package tier

import "context"

// Checksummer is a [Store] that keeps a checksum of each object, which saves reading it.
type Checksummer interface {
	// Checksum returns what may be an object's MD5, or zero. Only a match proves anything, because an
	// encrypted object has another value.
	Checksum(ctx context.Context, name string) (MD5, error)
}
