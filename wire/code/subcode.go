// SPDX-License-Identifier: Apache-2.0

package code

import (
	"slices"
	"strconv"
	"strings"
)

// Subcode tells one cause of a [Code] from the others, if a program must treat it differently. Test for it
// with [errors.Is]. It travels as [DetailSubcode] in a frame, and by name in a REST response, so the numbers
// and the names are frozen. Most errors have none, which is zero.
type Subcode uint64

const (
	// SubscriptionLimit is a TooMany: the connection has all the subscriptions, watch lanes and consumers
	// that the broker allows.
	SubscriptionLimit Subcode = 1
	// SeveralGroups is a BadRequest: a call does not name which of several groups replies.
	SeveralGroups Subcode = 2
	// NoGrant is a PermissionDenied: the token has no grant at all on the log.
	NoGrant Subcode = 3
	// TooManyFailedLogins is an Overloaded: the credential is invalid, as were many others from its address.
	TooManyFailedLogins Subcode = 4
	// FormatRising is an Unavailable: the format version has begun to rise, which cannot be undone.
	FormatRising Subcode = 5
	// EarlierFormat is a PermissionDenied: the cluster's format version is too low for a joining node.
	EarlierFormat Subcode = 6
	// UnscopedName is a NotFound: the name is of something that belongs to no tenant, such as a broker. The
	// message names the command that lists those.
	UnscopedName Subcode = 7
)

var subcodeNames = [...]string{
	SubscriptionLimit:   "subscription_limit",
	SeveralGroups:       "several_groups",
	NoGrant:             "no_grant",
	TooManyFailedLogins: "too_many_failed_logins",
	FormatRising:        "format_rising",
	EarlierFormat:       "earlier_format",
	UnscopedName:        "unscoped_name",
}

// Error returns the subcode's name, or "" for zero.
func (s Subcode) Error() string {
	if s >= Subcode(len(subcodeNames)) { // a newer peer has sent it
		return "subcode_" + strconv.FormatUint(uint64(s), 10)
	}
	return subcodeNames[s]
}

// SubcodeNamed returns the subcode that has the name, or zero if this release knows none.
func SubcodeNamed(name string) Subcode {
	return Subcode(max(slices.Index(subcodeNames[:], name), 0))
}

// WithSubcode sets the subcode, unless s is zero, and returns e.
func (e *Error) WithSubcode(s Subcode) *Error {
	if s == 0 {
		return e
	}
	return e.With(DetailSubcode, uint64(s))
}

func (e *Error) hasSubcode(s Subcode) bool {
	if e.Details.Set.Has(DetailSubcode) {
		return e.Details.Subcode == s
	}
	// Release 0.14 sends no subcode, and looks for these texts itself, so they must not change yet.
	// The rest recognizes its errors; delete it in the next release.
	switch s {
	case SubscriptionLimit:
		return e.Code == TooMany && strings.HasSuffix(e.Message, " subscriptions")
	case SeveralGroups:
		return e.Code == BadRequest && strings.Contains(e.Message, "several groups")
	case NoGrant:
		return e.Code == PermissionDenied && strings.Contains(e.Message, "has no grant on")
	case TooManyFailedLogins:
		return e.Code == Overloaded && strings.Contains(e.Message, "is not valid")
	case FormatRising:
		return e.Code == Unavailable && strings.Contains(e.Message, "whose rise has begun")
	case EarlierFormat:
		return e.Code == PermissionDenied && strings.Contains(e.Message, "this release needs at least")
	case UnscopedName:
		return e.Code == NotFound && strings.Contains(e.Message, "see `margay ")
	}
	return false
}
