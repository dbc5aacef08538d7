// SPDX-License-Identifier: Apache-2.0

package code

import (
	"errors"
	"fmt"
	"testing"
)

func TestSubcodeIsFoundWhateverTheMessage(t *testing.T) {
	err := fmt.Errorf("push: %w", New(BadRequest, "reworded").WithSubcode(SeveralGroups))
	if !errors.Is(err, SeveralGroups) || !errors.Is(err, BadRequest) || errors.Is(err, NoGrant) {
		t.Errorf("%v does not match exactly its code and its subcode", err)
	}
	if errors.Is(New(BadRequest, "several groups").WithSubcode(99), SeveralGroups) {
		t.Error("the message outranks another subcode")
	}
}

// Delete this test with the fallback in hasSubcode.
func TestErrorsOfRelease014HaveTheirSubcodes(t *testing.T) {
	for want, err := range map[Subcode]*Error{
		SubscriptionLimit:   New(TooMany, "the connection has reached its limit of 2 subscriptions"),
		SeveralGroups:       New(BadRequest, "call refused: several groups would receive it (a, b): name the one that replies"),
		NoGrant:             New(PermissionDenied, "the token has no grant on t/n/q: it needs read"),
		TooManyFailedLogins: New(Overloaded, "the API key is not valid, and too many logins from this address have failed"),
		FormatRising:        New(Unavailable, "the cluster has yet to reach format version 9, whose rise has begun and cannot be undone"),
		EarlierFormat:       New(PermissionDenied, "the cluster has format version 8, and this release needs at least 9"),
		UnscopedName:        New(NotFound, "no broker is named \"b9\": see `margay node list`"),
		0:                   New(TooMany, "the connection has reached its limit of 2 watches"),
	} {
		for s := SubscriptionLimit; s <= UnscopedName; s++ {
			if got := errors.Is(err, s); got != (s == want) {
				t.Errorf("errors.Is(%q, %v) = %v", err.Message, s, got)
			}
		}
	}
}
