// SPDX-License-Identifier: Apache-2.0

package trust_test

import (
	"errors"
	"testing"

	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/trust"
)

type node struct {
	trust.Peer
	key identity.MemberKey
	in  trust.Introduction
}

func admit(t *testing.T, id string, by *node) *node {
	key, err := identity.NewMemberKey()
	n := &node{ID: id, Key: key.Public(), key: key}
	if err == nil && by != nil {
		n.in, err = trust.Introduce(n.Peer, by.Peer, by.key.Signer(), by.in)
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestRollAdmitsOnlyChainsThatReachAPresentMember(t *testing.T) {
	a := admit(t, "a", nil)
	removed, later := admit(t, "removed", a), admit(t, "later", a)
	roll := trust.Roll{Members: map[string]trust.Member{"a": {Key: a.Key}}, Removed: map[string]bool{"removed": true}}
	borrower := admit(t, "later", nil)
	borrower.in = later.in
	for name, c := range map[string]struct {
		*node
		want error
	}{
		"a member":                       {a, nil},
		"admitted by a member":           {later, nil},
		"admitted by a later member":     {admit(t, "x", later), nil},
		"a removed member":               {removed, trust.ErrRemoved},
		"a member's id with another key": {admit(t, "a", later), trust.ErrKey},
		"admitted by nobody":             {admit(t, "x", nil), trust.ErrUnknown},
		"admitted by a removed member":   {admit(t, "x", removed), trust.ErrUnknown},
		"admitted under a member's id":   {admit(t, "x", admit(t, "a", nil)), trust.ErrUnknown},
		"another's introduction":         {borrower, trust.ErrUnknown},
	} {
		if err, recovery := roll.Admit(c.Peer, c.in), roll.AdmitRecovery(c.Peer, c.in, ""); !errors.Is(err, c.want) || !errors.Is(recovery, c.want) {
			t.Errorf("%s: got %v and %v, want %v", name, err, recovery, c.want)
		}
	}

	roll.Members["old"] = trust.Member{}
	unknown := trust.Peer{ID: "x"}
	if err, recovery := roll.Admit(unknown, nil), roll.AdmitRecovery(unknown, nil, ""); err != nil || recovery == nil {
		t.Errorf("an unknown id before all keys are recorded: got %v and %v", err, recovery)
	}
}
