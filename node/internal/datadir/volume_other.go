// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package datadir

// Volume returns "", because only Linux names its volumes.
func Volume(string) string { return "" }
