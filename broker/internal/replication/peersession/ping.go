// SPDX-License-Identifier: Apache-2.0

package peersession

import (
	"math"
	"time"

	"margay.dev/broker/internal/disk/diskhealth"
	"margay.dev/broker/replica"
)

// A ping and a pong reuse the fields of [replica.Message], as docs/formats/peer.md describes. Only
// this file knows which.

// flagSet is the Round of a ping that asks for a disk test, and of a pong whose sender is unfit. As a
// pong's Position.Generation, it means that the sender lacks the store. As a ping's Generation, it asks
// for a test of the links.
const flagSet = 1

// Ping renews the leases of all shards that the sender leads, and asks for the receiver's state.
type Ping struct {
	Sent       time.Duration // the sender's lease clock
	Steady     int64         // the sender's steady clock in microseconds, to time the round trip
	WriteCount uint64        // the sender's durable write counter
	TestDisk   bool          // the receiver should test its disk
	TestLinks  bool          // the receiver should test its links
}

// PingOf decodes a message of kind [replica.Ping].
func PingOf(m *replica.Message) Ping {
	return Ping{Sent: m.Sent, Steady: int64(m.Mark), WriteCount: m.Start, TestDisk: m.Round == flagSet, TestLinks: m.Generation == flagSet}
}

// Message encodes the ping.
func (p Ping) Message() *replica.Message {
	m := &replica.Message{Kind: replica.Ping, Sent: p.Sent, Mark: uint64(p.Steady), Start: p.WriteCount}
	if p.TestLinks {
		m.Generation = flagSet
	}
	if p.TestDisk {
		m.Round = flagSet
	}
	return m
}

// Pong is the response to a [Ping].
type Pong struct {
	Sent   time.Duration // copied from the ping
	Steady int64         // copied from the ping

	Wall           int64         // the sender's wall clock in Unix microseconds
	Agreed         int64         // the time that the sender's cluster agrees on, or zero
	CatalogVersion uint64        // the latest that the sender has received
	Delay          time.Duration // the longest recent wait for the sender's disk, in whole milliseconds
	Unfit          bool          // the sender should lead only if no other broker can
	LacksStore     bool          // the same holds for tiered shards
	LinkRate       uint64        // bytes per second of the sender's best link to a third broker, or zero
	DiskSpare      int64         // free bytes above the sender's reserve, in whole KiB and at least 1; zero if unknown

	// MissedCount is a write count that the receiver's directory reached and has lost. If it is set,
	// the other fields are zero, so the pong renews no lease.
	MissedCount uint64
}

// PongOf decodes a message of kind [replica.Pong].
func PongOf(m *replica.Message) Pong {
	p := Pong{
		Sent: m.Sent, Steady: int64(m.Mark), Wall: int64(m.Start), Agreed: int64(m.Received),
		CatalogVersion: m.Written, Unfit: m.Round == flagSet, MissedCount: m.FlushTo,
		LacksStore: m.Position.Generation == flagSet, LinkRate: m.Generation, DiskSpare: int64(m.Shard.Shard) << 10,
	}
	if m.Position.Length > 0 {
		millis := min(m.Position.Length-1, uint64(diskhealth.MaxDelay.Milliseconds())) // or it could overflow
		p.Delay = time.Duration(millis) * time.Millisecond
	}
	return p
}

// Message encodes the pong.
func (p Pong) Message() *replica.Message {
	m := &replica.Message{
		Kind: replica.Pong, Sent: p.Sent, Mark: uint64(p.Steady), Start: uint64(p.Wall), Received: uint64(p.Agreed),
		Written: p.CatalogVersion, FlushTo: p.MissedCount, Generation: p.LinkRate,
	}
	m.Shard.Shard = uint32(min((p.DiskSpare+1<<10-1)>>10, math.MaxUint32))
	m.Position.Length = uint64(p.Delay.Milliseconds()) + 1
	if p.LacksStore {
		m.Position.Generation = flagSet
	}
	if p.Unfit {
		m.Round = flagSet
	}
	return m
}
