// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"net/netip"
	"time"
)

const (
	maxQueueing   = 200 * time.Millisecond // a packet that would wait longer for a downlink is dropped
	packetHeaders = 28                     // bytes of IPv4 and UDP
)

// downlink is the bottleneck on the way to a host. Network.mu guards it.
type downlink struct {
	bitsPerSecond int
	busyUntil     time.Time
}

// LimitRate limits the rate of the packets to a host from other hosts.
// bitsPerSecond must be positive.
func (n *Network) LimitRate(to netip.Addr, bitsPerSecond int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.downlinks[to] = &downlink{bitsPerSecond: bitsPerSecond}
}

// occupy queues bytes, and returns the time until they have passed.
func (l *downlink) occupy(bytes int) time.Duration {
	delay := max(time.Until(l.busyUntil), 0) + time.Duration(8*bytes)*time.Second/time.Duration(l.bitsPerSecond)
	l.busyUntil = time.Now().Add(delay)
	return delay
}
