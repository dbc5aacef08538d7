// SPDX-License-Identifier: Apache-2.0

package replica

// Gate is an optional part of [Env]. It keeps a leader from reading batches that a congested session
// would refuse.
type Gate interface {
	// MaySend reports whether batches may be sent now. If it returns false, the owner of the [Core]
	// must call [Core.Advance] once they may.
	MaySend(to Session) bool
}
