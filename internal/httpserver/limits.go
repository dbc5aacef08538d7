// SPDX-License-Identifier: Apache-2.0

package httpserver

// MaxHeaderBytes bounds the request line and the headers at a port that serves the gateway. A
// record's key, shard key and headers are query parameters, and percent-encoding triples them, so
// the largest record needs 72 KiB in addition to its token.
const MaxHeaderBytes = 128 << 10
