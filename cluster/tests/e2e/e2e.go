// SPDX-License-Identifier: Apache-2.0

// Package e2e contains the tests that run Margay as real processes, to cover kills, restarts,
// signals and resource limits.
package e2e
