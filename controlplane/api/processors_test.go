// SPDX-License-Identifier: Apache-2.0

package api

import (
	"testing"

	"margay.dev/wire/token"
)

func TestChangeOfAProcessorPublishesOnlyWhereItsCallerAndItsTenantMay(t *testing.T) {
	manager := token.Grant{Actions: []token.Action{token.Manage}, Resource: "acme/*/*"}
	for _, tc := range []struct {
		caller     token.Grant
		state, log string
		action     token.Action
		want       bool
	}{
		{token.FullGrant(), "acme/prod/state", "acme/test/out", token.Publish, true},
		{token.FullGrant(), "acme/prod/state", "other/prod/out", token.Publish, false},
		{token.FullGrant(), "default/prod/state", "other/prod/out", token.Publish, false},
		{token.FullGrant(), "default/prod/state", "other/prod/in", token.Subscribe, true},
		{token.FullGrant(), "default/prod/state", "default/test/out", token.Publish, true},
		{manager, "acme/prod/state", "acme/prod/state", token.Write, true},
		{manager, "acme/prod/state", "acme/prod/in", token.Subscribe, true},
		{manager, "acme/prod/state", "acme/prod/out", token.Publish, false},
		{manager, "acme/prod/state", "acme/prod/counters", token.Write, false},
		{manager, "acme/prod/state", "other/prod/in", token.Subscribe, false},
	} {
		caller := token.Claims{Grants: []token.Grant{tc.caller}}
		issued := token.Claims{Grants: grantsToChange(&caller, tc.state)}
		if got := issued.Allows(tc.action, tc.log); got != tc.want {
			t.Errorf("%+v: got %v", tc, got)
		}
		if len(caller.Grants[0].Actions) != 1 || caller.Grants[0].Resource != tc.caller.Resource {
			t.Errorf("the caller's own grants have become %+v", caller.Grants)
		}
	}
}
