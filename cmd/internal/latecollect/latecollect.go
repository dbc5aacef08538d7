// SPDX-License-Identifier: Apache-2.0

// Package latecollect postpones a program's first garbage collection until the heap has 16 MiB. Import it
// for that effect.
//
// The initializers of margay's libraries almost fill Go's first heap of 4 MiB. A short command would then
// collect twice, which took a quarter of its CPU time. The first collection restores the usual pace, so a
// long command keeps no more garbage.
//
// Go initializes this package before those libraries, because they depend on package net, and it does not.
// Keep its imports that small.
package latecollect

import (
	"os"
	"runtime"
	"runtime/debug"
)

// firstPercent is the value of GOGC until the first collection. The first heap's size is proportional to it.
const firstPercent = 400

func init() { //nolint:gochecknoinits // main would be too late
	if os.Getenv("GOGC") != "" {
		return
	}
	usual := debug.SetGCPercent(firstPercent)
	// The object is garbage at once. A smaller one could share its allocation with a live object.
	runtime.AddCleanup(new([32]byte), restore, usual)
}

// restore sets the usual pace, unless a command has chosen its own.
func restore(usual int) {
	if chosen := debug.SetGCPercent(usual); chosen != firstPercent {
		debug.SetGCPercent(chosen)
	}
}
