// SPDX-License-Identifier: Apache-2.0

package peersession

import (
	"sync"
	"sync/atomic"
)

// Mutex is a lock whose holder can postpone work until it has unlocked. All of a broker's replicas
// share one, so its holder postpones sends and log lines, which may make system calls.
type Mutex struct {
	mu        sync.Mutex
	postponed []func()
	version   atomic.Uint64 // number of calls of Lock
}

// Lock takes the lock.
func (m *Mutex) Lock() {
	m.mu.Lock()
	m.version.Add(1) // before any change, and so before any wake-up that announces one
}

// LockToRead takes the lock without changing the version, and returns that version.
func (m *Mutex) LockToRead() (version uint64) {
	m.mu.Lock()
	return m.version.Load()
}

// Unchanged reports whether what was read at a version is still current. It needs no lock.
func (m *Mutex) Unchanged(version uint64) bool { return m.version.Load() == version }

// AfterUnlock makes the next Unlock call f, which may take the lock. The caller holds the lock.
func (m *Mutex) AfterUnlock(f func()) { m.postponed = append(m.postponed, f) }

// Unlock releases the lock, and then calls the postponed functions in order.
func (m *Mutex) Unlock() {
	postponed := m.postponed
	m.postponed = nil
	m.mu.Unlock()
	for _, f := range postponed {
		f()
	}
}
