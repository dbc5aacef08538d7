// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package main

// typedAtPrompt reports false, because a shell on Windows runs scripts in its own process.
func typedAtPrompt(string) bool { return false }
