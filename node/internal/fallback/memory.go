// SPDX-License-Identifier: Apache-2.0

package fallback

import (
	"errors"
	"sync"
	"time"
)

const (
	// recheckAfter is how long a silent TCP port is left alone. The next dial then finds a firewall that
	// has been opened, at the price of unknownPortWait.
	recheckAfter = time.Minute
	// avoidFor is how long TLS is avoided after a stall. It is long because only a batch shows whether the
	// path has been repaired, and writes wait for seconds if it has not.
	avoidFor = time.Hour
	// maxAddresses bounds a [Memory], which forgets everything beyond it.
	maxAddresses = 4096
)

// Memory remembers the transport that has last worked at each address. The zero value is ready, and is
// safe for concurrent use.
type Memory struct {
	mu   sync.Mutex
	last map[string]outcome
}

// outcome is how the latest dial of an address has connected.
type outcome struct {
	overQUIC    bool
	silentSince time.Time // when TLS was awaited in vain; zero if its port responded
	stalledAt   time.Time // when a connection over TLS last stalled; zero if a dial has tried TLS since
}

// Order returns the order for the next dial of an address.
func (m *Memory) Order(address string) Order {
	m.mu.Lock()
	defer m.mu.Unlock()
	last, known := m.last[address]
	switch {
	case time.Since(last.stalledAt) < avoidFor:
		return AvoidTLS
	case known && !last.overQUIC:
		return TLSFirst
	case time.Since(last.silentSince) < recheckAfter:
		return QUICFirst
	}
	// A port that refused is dialed each time. That costs a round trip, and the peer may have been upgraded.
	return Together
}

// UsesQUIC reports whether the latest connection to an address has fallen back.
func (m *Memory) UsesQUIC(address string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last[address].overQUIC
}

// NoteStall records that a connection over TLS has stalled on the path to an address. It does nothing if no
// dial of the address has connected.
func (m *Memory) NoteStall(address string) { m.setStall(address, time.Now()) }

// ForgetStall undoes [Memory.NoteStall].
func (m *Memory) ForgetStall(address string) { m.setStall(address, time.Time{}) }

func (m *Memory) setStall(address string, at time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if last, known := m.last[address]; known {
		last.stalledAt = at
		m.last[address] = last
	}
}

// HasStalled reports whether no dial of an address has tried TLS since its last stall, however old that is.
func (m *Memory) HasStalled(address string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.last[address].stalledAt.IsZero()
}

// Note records the result of a dial in the given order. It reports whether the transport has changed,
// which it has not if the first connection uses TLS.
func (m *Memory) Note(address string, order Order, r Result) (changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before, now := m.last[address], outcome{overQUIC: r.Cause != nil}
	if errors.Is(r.Cause, ErrSilent) {
		now.silentSince = time.Now()
		if order == QUICFirst { // TLS had no chance, so frequent dials must not postpone the recheck
			now.silentSince = before.silentSince
		}
	}
	if errors.Is(r.Cause, ErrStalled) {
		now.stalledAt = before.stalledAt
	}
	if m.last == nil || len(m.last) >= maxAddresses {
		m.last = map[string]outcome{}
	}
	m.last[address] = now
	return now.overQUIC != before.overQUIC
}
