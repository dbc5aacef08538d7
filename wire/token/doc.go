// SPDX-License-Identifier: Apache-2.0

// Package token signs and verifies the short-lived tokens that brokers and the control plane
// accept, and checks their permissions. Only EdDSA is accepted, and anything not granted is denied.
// The package does no I/O and reads no clock.
//
// This package is not an API: it changes freely between releases.
package token
