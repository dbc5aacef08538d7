// SPDX-License-Identifier: Apache-2.0

package control

import (
	"strings"
	"testing"

	"margay.dev/wire/token"
)

func TestSoleTenantLeavesTheOwnOnlyIfNoGrantReachesIt(t *testing.T) {
	for given, want := range map[string]string{
		"publish:acme/prod/a subscribe:acme/*/*":     "acme",
		"publish:acme/prod/a metrics:*/*/*":          "acme",
		"publish:acme/prod/a subscribe:default/*/b":  "default",
		"publish:acme/prod/a subscribe:*/prod/b":     "default",
		"publish:acme/prod/a subscribe:other/prod/b": "default",
		"*:*": "default",
		"":    "default",
	} {
		var grants []token.Grant
		for text := range strings.FieldsSeq(given) {
			action, resource, _ := strings.Cut(text, ":")
			grants = append(grants, token.Grant{Actions: []token.Action{token.Action(action)}, Resource: resource})
		}
		if got := SoleTenant(DefaultTenant, grants); got != want {
			t.Errorf("%s: got %s, want %s", given, got, want)
		}
	}
}
