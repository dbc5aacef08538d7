// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
)

// Each direction takes about 8 s, which is longer than the timeout.
func TestLargeValuesPassAThinLink(t *testing.T) {
	t.Parallel()
	const timeout = "--timeout=5s"
	h, value := newClusterHome(t), strings.Repeat("v", 3<<20)
	part := value[:len(value)/3]
	h.ok("cluster", "up", "--links", "--brokers", "1")
	h.ok("cache", "create", "c")
	if got := h.run(part, "put", "c", "old"); got.code != 0 {
		t.Fatal(got.err)
	}
	h.ok("cluster", "link", "clients", "b1", "--rate", "3Mbit")
	var gets []*process
	for _, flag := range []string{"--stale=false", "--stale", "--at-least=1"} {
		gets = append(gets, h.start("get", "c", "old", "-o", "raw", flag, timeout))
	}
	if got := h.run(value, "put", "c", "new", timeout); got.code != 0 {
		t.Errorf("put: %s", got.err)
	}
	for _, get := range gets {
		if get.exit(patience) != 0 || strings.TrimSpace(get.out.String()) != part {
			t.Errorf("%s: %s", get.name, get.err)
		}
	}
}
