// SPDX-License-Identifier: Apache-2.0

package storage

// ioLock is a mutex that is held during flushes. It is a channel, because virtual time in tests does
// not advance while a goroutine waits for a sync.Mutex.
type ioLock chan struct{}

func newIOLock() ioLock { return make(ioLock, 1) }

func (l ioLock) Lock()   { l <- struct{}{} }
func (l ioLock) Unlock() { <-l }

func (l ioLock) TryLock() bool {
	select {
	case l <- struct{}{}:
		return true
	default:
		return false
	}
}
