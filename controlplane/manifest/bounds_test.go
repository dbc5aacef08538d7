// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
)

func TestOversizedManifestIsRefusedBeforeItIsExpanded(t *testing.T) {
	aliases := "tenants: [{name: &a " + strings.Repeat("a", 1<<20) + "}" + strings.Repeat(", {name: *a}", 2000) + "]"
	for _, c := range []struct{ name, text, want string }{
		{"block", "tenants:\n" + strings.Repeat("- name: t123456\n", 500_000), "split it"},
		{"JSON", `{"tenants":[` + strings.Repeat(`{"name":"t"},`, 500_000) + "{}]}", "split it"},
		{"aliases", aliases, "aliases are expanded"},
		{"repeated keys", strings.Repeat("tenants:\n", 2000), "keys"},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := Read(strings.NewReader(c.text), nil)
		runtime.ReadMemStats(&after)
		if used := (after.TotalAlloc - before.TotalAlloc) >> 20; used > 100 || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: allocated %d MiB and got %.100v, want %q", c.name, used, err, c.want)
		}
	}
}

func TestManifestWithAsManyResourcesAsTheServerTakesIsRead(t *testing.T) {
	const logs = 20_000
	var text strings.Builder
	text.WriteString("tenants:\n- name: t\n  namespaces:\n  - name: n\n    queues:\n")
	for i := range logs {
		fmt.Fprintf(&text, "    - {name: q%d, shards: 2, max_age: 1w, groups: [{name: g}]}\n", i)
	}
	f, err := Read(strings.NewReader(text.String()), nil)
	if err != nil || len(f.Tenants[0].Namespaces[0].Queues) != logs {
		t.Fatal(err)
	}
}
