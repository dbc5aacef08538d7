// SPDX-License-Identifier: Apache-2.0

// Package netem emulates a network link with delay, a rate, loss and an MTU. It opens no sockets: the
// local cluster passes its relays' traffic through it, and bench/lossy the packets of a TUN device.
package netem

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"
)

// Link describes one direction of a link. The zero value changes nothing.
type Link struct {
	// Delay is the time that a packet takes one way.
	Delay time.Duration `json:"delay_ns,omitempty"`
	// Rate is in bits per second, headers included, and at least 8,000. Zero means no limit.
	Rate int64 `json:"bits_per_second,omitempty"`
	// Loss is the share of packets that are lost at random, from 0 to below 1.
	Loss float64 `json:"loss,omitempty"`
	// MTU is the size of the largest IP packet, from 576 to 65,535. Larger datagrams are lost without
	// notice, and so are the larger segments of a [Path.UnclampedStream]. If it is zero, all packets pass,
	// and streams use packets of 1,500 bytes.
	MTU int `json:"mtu,omitempty"`
	// Late is the share of packets that arrive 30 ms, 300 ms or 3 s late, from 0 to below 1. Others overtake
	// a late datagram, and half of those also arrive on time. A late segment holds up its stream for 30 ms.
	Late float64 `json:"late,omitempty"`
}

// Validate reports a field that is out of range.
func (l Link) Validate() error {
	lossInRange := l.Loss >= 0 && l.Loss < 1 // false for NaN
	lateInRange := l.Late >= 0 && l.Late < 1
	switch {
	case l.Delay < 0:
		return fmt.Errorf("one-way delay %v: want at least 0", l.Delay)
	case l.Rate != 0 && l.Rate < 8000:
		return fmt.Errorf("rate of %d bit/s: want at least 8 kbit/s", l.Rate)
	case !lossInRange:
		return fmt.Errorf("loss of %.6g%%: want 0%% to below 100%%", l.Loss*100)
	case !lateInRange:
		return fmt.Errorf("%.6g%% of late packets: want 0%% to below 100%%", l.Late*100)
	case l.MTU != 0 && (l.MTU < 576 || l.MTU > 65535):
		return fmt.Errorf("MTU %d: want 576 to 65535", l.MTU)
	}
	return nil
}

// String lists the fields that are set.
func (l Link) String() string {
	var parts []string
	if l.Delay != 0 {
		parts = append(parts, l.Delay.String())
	}
	if l.Rate != 0 {
		parts = append(parts, fmt.Sprintf("%g Mbit/s", float64(l.Rate)/1e6))
	}
	if l.Loss != 0 {
		parts = append(parts, fmt.Sprintf("%.6g%% loss", l.Loss*100))
	}
	if l.MTU != 0 {
		parts = append(parts, fmt.Sprint("MTU ", l.MTU))
	}
	if l.Late != 0 {
		parts = append(parts, fmt.Sprintf("%.6g%% late", l.Late*100))
	}
	return strings.Join(parts, ", ")
}

// Path is one direction of a link in use. All its flows share the rate. It is safe for concurrent use.
type Path struct {
	mu        sync.Mutex
	link      Link
	random    *rand.Rand
	busyUntil time.Time     // when the last queued packet will have been sent
	changed   chan struct{} // closed by the next Set; nil unless a stream waits for that
}

// NewPath returns a path with the zero [Link]. The seed determines its losses.
func NewPath(seed uint64) *Path { return &Path{random: rand.New(rand.NewPCG(seed, 1))} }

// Set changes the link, unless l is invalid. Data in flight keeps its time of arrival.
func (p *Path) Set(l Link) error {
	if err := l.Validate(); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.link = l
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
	return nil
}

// Link returns the current link.
func (p *Path) Link() Link {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.link
}

// transmit queues size bytes and returns when the last will have been sent. The caller holds mu.
func (p *Path) transmit(size int) time.Time {
	now := time.Now()
	if p.link.Rate == 0 {
		return now
	}
	if p.busyUntil.Before(now) {
		p.busyUntil = now
	}
	p.busyUntil = p.busyUntil.Add(time.Duration(int64(size) * 8 * int64(time.Second) / p.link.Rate))
	return p.busyUntil
}

// loses draws whether a packet is lost. The caller holds mu.
func (p *Path) loses() bool { return p.random.Float64() < p.link.Loss }
