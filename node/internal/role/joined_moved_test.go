// SPDX-License-Identifier: Apache-2.0

package role

import (
	"net"
	"slices"
	"strings"
	"testing"
)

func TestMovedNodeStaysInItsSubnetOrThatOfASeed(t *testing.T) {
	own := networks{
		{IP: net.ParseIP("198.51.100.7"), Mask: net.CIDRMask(24, 32)},
		{IP: net.ParseIP("192.0.2.4"), Mask: net.CIDRMask(24, 32)},
	}
	for oldAndSeeds, want := range map[string]string{
		"192.0.2.3":                         "192.0.2.4",
		"192.0.2.3 198.51.100.1":            "192.0.2.4",
		"203.0.113.3 a.example 192.0.2.1:9": "192.0.2.4",
		"203.0.113.3 a.example":             "", // its interface may only be late
	} {
		if got := own.near(strings.Fields(oldAndSeeds)); got != want {
			t.Errorf("near %s: got %q, want %q", oldAndSeeds, got, want)
		}
	}
}

func TestSeedsDefaultToTheNodesControlPort(t *testing.T) {
	m := JoinedConfig{Seeds: []string{"a.example", "b.example:9", "[2001:db8::1]"}}
	if got := m.seeds("c.example:7423"); !slices.Equal(got, []string{"a.example:7423", "b.example:9", "[2001:db8::1]:7423"}) {
		t.Errorf("got %v", got)
	}
}
