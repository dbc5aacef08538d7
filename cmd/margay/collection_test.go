// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
)

func TestShortCommandCollectsNoGarbageUnlessGOGCIsSet(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	h.env = append(h.env, "GODEBUG=gctrace=1")
	const firstCollection = "gc 1 @"
	if r := h.run("", "version"); r.code != 0 || strings.Contains(r.err, firstCollection) {
		t.Errorf("by default: %+v", r)
	}
	h.env = append(h.env, "GOGC=10")
	if r := h.run("", "version"); r.code != 0 || !strings.Contains(r.err, firstCollection) {
		t.Errorf("with GOGC=10: %+v", r)
	}
}
