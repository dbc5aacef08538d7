// SPDX-License-Identifier: Apache-2.0

package api

import (
	"errors"
	"slices"
	"testing"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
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
		{token.FullGrant(), "default/prod/state", "other/prod/out", token.Publish, true},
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

func TestResumePassesOnlyTheNamedBlocks(t *testing.T) {
	blocked := func(shard uint32, cause string) control.ProcessorShard {
		b := control.ProcessorBlock{Cause: cause, Offset: 7}
		b.Remedy, b.Loss = adviceOn(cause)
		return control.ProcessorShard{Shard: shard, Offset: 7, Blocked: &b}
	}
	doc := control.ProcessorDocument{Shards: []control.ProcessorShard{
		{Shard: 0, Offset: 7}, blocked(1, control.BlockedRecord), blocked(2, control.BlockedEffects), blocked(3, control.BlockedGap),
	}}
	type positions = []control.ProcessorPosition
	if got, err := shardsToResume(&doc, positions{{Shard: 3, Offset: 7}}); err != nil || !slices.Equal(got, []uint32{3}) {
		t.Errorf("got %v, %v, want only shard 3", got, err)
	}
	for name, request := range map[string]positions{
		"a running shard":           {{Shard: 0, Offset: 7}},
		"an earlier block":          {{Shard: 1, Offset: 6}},
		"a block that needs repair": {{Shard: 1, Offset: 7}, {Shard: 2, Offset: 7}},
	} {
		if got, err := shardsToResume(&doc, request); !errors.Is(err, code.Conflict) {
			t.Errorf("%s: got %v, %v, want a conflict", name, got, err)
		}
	}
}
