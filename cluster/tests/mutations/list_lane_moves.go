// SPDX-License-Identifier: Apache-2.0

package main

// laneMoveRules are the rules by which a TLS lane shares the link, and moves to a socket.
func laneMoveRules() []mutation {
	return []mutation{
		{
			name: "lane-move-reads-the-socket-first",
			why:  "Frames from the socket would overtake those still unread from the link.",
			file: "wire/session/tls_shared_lane.go",
			old:  "	case f.unread != nil:",
			new:  "	case f.unread != nil && !f.peerMoved:",

			caught: by("wire/session", "TestMoveKeepsFramesInOrder"),
		},
		{
			name: "lane-move-finishes-on-the-link",
			why:  "The end of a lane would overtake its frames on the socket.",
			file: "wire/session/tls_shared_lane.go",
			old:  "	if s.link == nil || s.link.moved {",
			new:  "	if s.link == nil {",

			caught: by("wire/session", "TestMoveKeepsFramesInOrder"),
		},
		{
			name: "lane-move-repeats-a-split-write",
			why:  "The part of a write that went on the link would be sent again on the socket.",
			file: "wire/session/tls_stream.go",
			old:  "s.writeSocket(p[n:], more)",
			new:  "s.writeSocket(p, more)",

			caught: by("wire/session", "TestMoveKeepsFramesInOrder"),
		},
		{
			name: "lane-move-server-switches-first",
			why:  "The server would write to a socket that the client has abandoned.",
			file: "wire/session/tls_move.go",
			old:  "	m.offered = socket\n",
			new:  "	s.switchWrites(socket)\n",

			caught: by("wire/session", "TestLateSocketIsNotUsed"),
		},
		{
			name: "lane-move-second-socket-replaces-the-first",
			why:  "A late socket would replace the one to which the client moves.",
			file: "wire/session/tls_move.go",
			old:  "m.over || m.offered != nil || s.link.moved",
			new:  "m.over || s.link.moved",

			caught: by("wire/session", "TestWrongMoves"),
		},
		{
			name: "lane-move-keeps-the-socket-of-an-ended-lane",
			why:  "Lanes that end during their move would use up the node's sockets.",
			file: "wire/session/tls_move.go",
			old:  "	if m.offered != nil {\n		m.takeOffered().raw.kill()",
			new:  "	if m.offered != nil {\n		m.takeOffered()",

			caught: by("wire/session", "TestFaultAtEachStepOfAMove"),
		},
		{
			name: "socket-limit-counts-a-late-greeting",
			why:  "Lanes would take the sockets that are kept for refusals, and a client would see a reset without a reason.",
			file: "wire/session/tls_limits.go",
			old:  "	if len(l.admitted) < limit-reserved {",
			new:  "	if l.sockets-l.greeting < limit-reserved {",

			caught: by("wire/session", "TestLastSocketsAreKeptForRefusals"),
		},
		{
			name: "lane-move-credit-unchecked",
			why:  "A client could make a broker buffer any number of bytes.",
			file: "wire/session/tls_shared_lane.go",
			old:  "	if len(p) > f.granted {",
			new:  "	if false {",

			caught: by("wire/session", "TestWrongClientOnASharedLink"),
		},
		{
			name: "link-window-unbounded",
			why:  "Many replays would put megabytes ahead of every response.",
			file: "wire/session/tls_writers.go",
			old:  "return c.window.size - c.window.inFlight()",
			new:  "return c.window.size",

			caught: by("wire/session", "TestLanesOnTheLinkAreBoundedTogether"),
		},
		{
			name: "filler-inside-a-frame",
			why:  "A filler would become a part of a record.",
			file: "wire/session/tls_keepalive.go",
			old:  "if !s.written.betweenFrames() {",
			new:  "if false {",

			caught: by("wire/session", "TestFillersPassOnlyBetweenFrames"),
		},
		{
			name: "bulk-lane-starves",
			why:  "Busy lanes would make a replay time out.",
			file: "wire/session/quic_stream.go",
			old:  "starved = n == 0",
			new:  "starved = false",

			caught: by("wire/session", "TestYieldingLaneDoesNotStarve"),
		},
	}
}
