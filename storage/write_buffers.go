// SPDX-License-Identifier: Apache-2.0

package storage

import "sync"

// writeBuffers holds *[]byte. It is no field of [Files], because the runtime keeps a pool reachable for two
// collections after its last use, and would keep the logs with it. A simulation's heap then grows without bound.
var writeBuffers sync.Pool

// getBuffer returns an empty pooled buffer for about n bytes. Return it with putBuffer.
func getBuffer(n int64) *[]byte {
	if p, ok := writeBuffers.Get().(*[]byte); ok {
		return p
	}
	p := make([]byte, 0, min(n, joinBytes))
	return &p
}

func putBuffer(p *[]byte) {
	if cap(*p) <= joinBytes {
		*p = (*p)[:0]
		writeBuffers.Put(p)
	}
}
