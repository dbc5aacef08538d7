// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/local"
)

func TestClusterLinks(t *testing.T) {
	h := newClusterHome(t)
	cluster := func(args string) []local.Process {
		return objects[local.Process](t, h.ok(strings.Fields("cluster -o json "+args)...))
	}
	takes := func(least time.Duration, command string) {
		t.Helper()
		start := time.Now()
		h.ok(strings.Fields(command)...)
		if took := time.Since(start); took < least {
			t.Errorf("%.30s took %v, want at least %v", command, took, least)
		}
	}
	up := cluster("up --links --brokers 2")
	h.ok("stream", "create", "s", "--replicas", "2")
	h.ok("pub", "s", "first")
	large := "pub s " + strings.Repeat("x", 100_000)

	for _, ends := range []string{"b1 b2", "clients b1 b2"} {
		got := cluster("link --rate 1Mbit --delay 5ms --loss 0.5% --mtu 1280 " + ends)[0].Links
		want := local.Link{Rate: 1e6, Delay: 5 * time.Millisecond, Loss: 0.005, MTU: 1280}
		if len(got) != 1 || (got["b2"] != want && got[local.Clients] != want) {
			t.Errorf("links of b1 after setting %s: %v", ends, got)
		}
		takes(800*time.Millisecond, large)
		cluster("heal")
	}
	cluster("link clients cp1 --delay 100ms")
	takes(600*time.Millisecond, "node list") // a round trip each for TCP, TLS and the request
	cluster("heal")

	for command, addresses := range map[string]string{"node list": up[2].Address, "pub s lost": "b1 b2"} {
		cluster("silence " + addresses)
		if h.run("", strings.Fields(command+" --timeout 500ms")...).code == 0 {
			t.Errorf("%s succeeded although %s is silent", command, addresses)
		}
		cluster("heal")
	}
	h.ok("pub", "s", "healed")

	cluster("slow-lookups 3s b2") // longer than a wiped broker takes to start otherwise
	cluster("wipe b2")            // without a saved catalog, it must reach the control plane to start
	takes(3*time.Second, "cluster start b2")

	for command, code := range map[string]int{
		"link b1 b2 --rate 10": 2, "link b1 b2 --rate 1MB": 2, "link b1 b2 --loss 100%": 2, "link b1 b1": 4, "link b1 b9": 5,
		"silence b9": 5, "slow-lookups 1ms b1": 4, "slow-lookups 1s clients": 5, "up --links --set advertise=localhost": 2,
	} {
		if got := h.run("", strings.Fields("cluster "+command)...); got.code != code {
			t.Errorf("cluster %s: exit %d, want %d\n%s", command, got.code, code, got.err)
		}
	}
}
