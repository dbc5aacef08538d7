// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package controlplane

// fileMark is unavailable on this system, so no copy is recognized.
func fileMark(string) string { return "" }
