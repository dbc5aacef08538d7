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
		if got.code != 0 || !strings.Contains(got.err, c[1]) || (c[1] == "" && got.err != "") || strings.Contains(got.out, "exist") {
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

	h.ok("queue", "delete", "emails", "--yes")
	h.ok("group", "update", "orders", "billing", "--ack-wait", "1m")
	apply(asYAML, "update group default/default/orders/billing\n  ack_wait: \"1m\" -> \"30s\"\n"+
		`create group default/default/emails/mailers
  ack_wait: none -> "2m"
  backoff: none -> ["100ms","1s","5s","30s","1m"]
  fair_keys: none -> true
  max_attempts: none -> 0
  max_dead_letters: none -> 10000
  order: none -> "key"
  priority_age: none -> "1m"
applied
`)
	if got := h.ok("export"); got != asYAML || !strings.Contains(got, "max_attempts: 0") {
		t.Errorf("after applying\n%s\nthe export is\n%s", asYAML, got)
	}
	if got := h.ok("export", "--no-groups"); strings.Contains(got, "groups") {
		t.Errorf("without groups, the export is\n%s", got)
	}
}

func TestApplyShowsAFilterAndRefusesAnAmbiguousOne(t *testing.T) {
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
		`eu/, us/`:   "-f -: line 10: prefixes: the comma is ambiguous",
	} {
		if got := h.run(manifest+value, "apply", "--dry-run", "-f", "-"); !strings.Contains(got.out+got.err, want) {
			t.Errorf("%s: got %+v, want %s", value, got, want)
		}
	}
}

func TestAdviceSuitsTheCommand(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "jobs")
	for _, line := range []string{
		"stream delete none -y", "cache delete none -y", "queue purge none -y", "trim none --before latest -y", "del none k",
		"group delete jobs none -y", "group delete none g -y", "schedule delete jobs none", "stream cursor-delete none c -y",
	} {
		if got := h.run("", strings.Fields(line)...); got.code != 5 || strings.Contains(got.err, "create") {
			t.Errorf("%s: %+v", line, got)
		}
	}
	for line, want := range map[string]string{
		"pub none v":                            "or create it: `margay stream create none`",
		"group info jobs none":                  "`margay group create jobs none`",
		"stream delete jobs -y":                 "use the commands of `margay queue`\n",
		"role create r --grant publish:prdo/*":  "the namespace default/prdo, which does not exist",
		"key create k --grant publish:acme/*/*": "the tenant acme, which does not exist",
	} {
		if got := h.run("", strings.Fields(line)...); !strings.Contains(got.err, want) {
			t.Errorf("%s: got %+v, want %q", line, got, want)
		}
	}
}
