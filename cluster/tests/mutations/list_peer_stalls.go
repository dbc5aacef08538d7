// SPDX-License-Identifier: Apache-2.0

package main

// peerStallRules covers the links between brokers that carry no batches.
func peerStallRules() []mutation {
	return []mutation{
		{
			name: "ask-for-no-last-receipt",
			why:  "A lost batch that no piece follows would stall its link in silence.",
			file: "broker/internal/replication/peer/stall.go",
			old:  "		if w.inFlight() > 0 && now-w.deliveredAt >= askAfter {",
			new:  "		if false {",

			caught: by("cluster/tests/bubble", "TestLinkThatCarriesNoBatchesIsReplaced"),
		},
		{
			name: "take-a-thin-link-for-a-stall",
			why:  "A link that still delivers bytes would lose its session and its transport.",
			file: "broker/internal/replication/peer/stall.go",
			old:  "	case reads != j.reads:",
			new:  "	case false:",

			caught: by("cluster/tests/bubble", "TestSlowLinkOrDiskIsNoStall"),
		},
		{
			name: "take-a-slow-disk-for-a-stall",
			why:  "A follower that waits for its disk would lose its session and its transport.",
			file: "broker/internal/replication/peer/stall.go",
			old:  "	case held:",
			new:  "	case false:",

			caught: by("cluster/tests/bubble", "TestSlowLinkOrDiskIsNoStall"),
		},
		{
			name: "take-a-replaced-session-for-a-stall",
			why:  "A peer's restart would move a healthy link to QUIC.",
			file: "broker/internal/replication/peer/stall.go",
			old:  "	case age < minTimeoutAge:",
			new:  "	case false:",

			caught: by("broker/internal/replication/peer", "TestReplacedSessionsAreNoStall"),
		},
		{
			name: "keep-forwarding-over-a-stalled-path",
			why:  "Forwarded publishes would wait on a connection that drops them.",
			file: "node/internal/peernet/dial.go",
			old:  "	p.forwarding.add(address, r.Conn)\n",
			new:  "",

			caught: by("cluster/tests/bubble", "TestForwardedPublishesLeaveAPathThatDropsLargePackets"),
		},
	}
}
