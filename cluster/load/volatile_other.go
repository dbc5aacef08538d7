// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package load

// Volatile returns false: this system cannot detect an in-memory directory.
func Volatile(string) bool { return false }
