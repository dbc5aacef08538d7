// SPDX-License-Identifier: Apache-2.0

// Package randomid creates the random ids of nodes, clusters, starts and requests.
package randomid

import (
	"crypto/rand"
	"encoding/hex"
)

// Hex returns n random bytes as 2n hexadecimal digits.
func Hex(n int) string {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return hex.EncodeToString(b)
}
