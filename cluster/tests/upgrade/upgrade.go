// SPDX-License-Identifier: Apache-2.0

// Package upgrade tests this version against the data directories and binaries of earlier releases.
package upgrade
