// SPDX-License-Identifier: Apache-2.0

package netdial

import "crypto/tls"

// Curves returns the CurvePreferences for a connection to a Margay server.
//
// The list equals Go's default, so a proxy that allows only one of them still works. But without an explicit
// list, a client also generates a P-384 key for each handshake. That takes milliseconds, and our servers never use it.
func Curves() []tls.CurveID {
	return []tls.CurveID{
		tls.X25519MLKEM768, tls.SecP256r1MLKEM768, tls.SecP384r1MLKEM1024,
		tls.X25519, tls.CurveP256, tls.CurveP384, tls.CurveP521,
	}
}
