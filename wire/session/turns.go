// SPDX-License-Identifier: Apache-2.0

package session

import "runtime"

// After a restart, all clients dial at once. If a listener computed all their handshakes concurrently,
// each would take as long as all together, and end after its client has given up. Both listeners
// therefore follow these rules:
//
//  1. A handshake needs a turn for its key exchange and signature. There are few turns, so admitted
//     clients and other brokers keep their share of the CPU.
//  2. A turn ends when the response is written. It never includes a wait for the client, so distant or
//     silent clients delay no other handshake.
//  3. Other handshakes wait in silence. A refusal would only make their clients dial again sooner.
//  4. The newest goes first, because its client will wait longest for the response. In order of
//     arrival, a long queue would serve only clients that are about to give up.
//  5. A waiting handshake is dropped if its client has gone, or if it is the oldest of too many.
//
// [lobby] applies them to QUIC, and [tlsListener.awaitTurn] to TLS. Over QUIC, handshakes also yield to
// unread packets, and a client can ask whether it waits; see quic_parking.go.

// handshakeTurns returns the number of turns of a listener. It is enough to keep all cores busy.
func handshakeTurns() int { return max(8, 2*runtime.GOMAXPROCS(0)) }
