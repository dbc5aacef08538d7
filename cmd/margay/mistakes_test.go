// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
)

func TestMisspeltNamesAreReported(t *testing.T) {
	h := newHome(t)
	h.serve()
	for _, c := range [][2]string{
		{"stream create orders", ""},
		{"stream create acmee/prod/x", "tenant acmee did not exist and was created"},
		{"cache create acmee/prod/y", ""},
		{"queue create acmee/prd/x -o json", "namespace acmee/prd did not exist and was created"},
		{"stream list acme/prod", "tenant acme does not exist"},
		{"cache list acmee/dev -o raw", "namespace acmee/dev does not exist"},
		{"queue list acmee/prod", ""},
	} {
		got := h.run("", strings.Fields(c[0])...)
		if got.code != 0 || !strings.Contains(got.err, c[1]) || c[1] == "" && got.err != "" || strings.Contains(got.out, "exist") {
			t.Errorf("%s: got %+v, want %q on standard error", c[0], got, c[1])
		}
	}
	got := h.run("", "group", "create", "acmee/prd/x", "g", "--ack-wait", "1ms", "--max-dead-letters", "-1")
	for _, once := range []string{"group settings:", "bad_request", "correct the request", "ack wait of 1ms"} {
		if strings.Count(got.err, once) != 1 {
			t.Errorf("%q does not appear exactly once in %q", once, got.err)
		}
	}
}

func TestExportAndApplyIncludeGroups(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "emails", "--shards", "2")
	h.ok("stream", "create", "orders")
	h.ok("group", "create", "emails", "mailers", "--ack-wait", "2m", "--max-attempts", "0", "--order", "key", "--fair-keys")
	h.ok("group", "create", "orders", "billing")
	asYAML, asJSON := h.ok("export"), h.ok("export", "-o", "json")
	apply := func(manifest, want string) {
		t.Helper()
		if got := h.run(manifest, "apply", "-f", "-"); got.code != 0 || !strings.HasSuffix(got.out, want) || got.err != "" {
			t.Fatalf("got %+v, want %q", got, want)
		}
	}
	apply(asYAML, "no changes\n")
	apply(asJSON, "no changes\n")

	h.ok("queue", "delete", "emails")
	h.ok("group", "update", "orders", "billing", "--ack-wait", "1m")
	apply(asYAML, "update group default/default/orders/billing\n  ack_wait: \"1m\" -> \"30s\"\n"+
		"create group default/default/emails/mailers\napplied\n")
	if got := h.ok("export"); got != asYAML || !strings.Contains(got, "max_attempts: 0") {
		t.Errorf("after applying\n%s\nthe export is\n%s", asYAML, got)
	}
	if got := h.ok("export", "--no-groups"); strings.Contains(got, "groups") {
		t.Errorf("without groups, the export is\n%s", got)
	}
}

func TestApplyShowsAFilterAndWarnsOfAnAmbiguousOne(t *testing.T) {
	h := servedHome(t)
	const manifest = `tenants:
- name: default
  namespaces:
  - name: default
    queues:
    - name: q
      groups:
      - name: g
        filter:
          prefixes: `
	for value, want := range map[string]string{
		`[eu/, us/]`: `filter: none -> {"prefixes":["eu/","us/"]}`,
		`"eu/, us/"`: `filter: none -> {"prefixes":["eu/, us/"]}`,
		`eu/, us/`:   "warning: -f -: line 10: prefixes: the comma is part of a single value",
	} {
		if got := h.run(manifest+value, "apply", "--dry-run", "-f", "-"); !strings.Contains(got.out+got.err, want) {
			t.Errorf("%s: got %+v, want %s", value, got, want)
		}
	}
}
