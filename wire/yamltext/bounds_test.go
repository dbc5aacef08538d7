// SPDX-License-Identifier: Apache-2.0

package yamltext_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"margay.dev/wire/yamltext"
)

func TestBounds(t *testing.T) {
	for text, want := range map[string]string{
		"a: &x {b: 1}\nc: {<<: *x, b: 2}":                  "<nil>",
		"a: &x " + strings.Repeat("v", 600) + "\nb: *x":    "too large",
		"a: &x [" + strings.Repeat("~,", 600) + "]\nb: *x": "too large",
		"a: &x [*x]":                  "line 1: the value is nested too deeply",
		"a:\n  b: 1\n  b: 2":          `line 3: "b" is already defined at line 2`,
		strings.Repeat("a: 1\n", 201): "more than 200 keys",
	} {
		var doc yaml.Node
		if err := yaml.Unmarshal([]byte(text), &doc); err != nil {
			t.Fatal(err)
		}
		budget := yamltext.Budget{Nodes: 1000, Bytes: 1000}
		if got := fmt.Sprint(cmp.Or(budget.Spend(&doc), yamltext.CheckKeys(&doc))); !strings.Contains(got, want) {
			t.Errorf("%.40q: got %s, want %s", text, got, want)
		}
	}
}
