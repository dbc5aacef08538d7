// SPDX-License-Identifier: Apache-2.0

// Package streams contains the stream tests that need both a client and a broker.
package streams
