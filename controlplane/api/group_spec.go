// SPDX-License-Identifier: Apache-2.0

package api

import (
	"encoding/json"
	"errors"
	"strings"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// groupSpec is a [control.GroupSpec] that tells a setting that is false from one that is omitted.
type groupSpec struct {
	control.GroupSpec
	given struct{ Settings map[string]any }
}

// UnmarshalJSON implements [json.Unmarshaler].
func (s *groupSpec) UnmarshalJSON(text []byte) error {
	return errors.Join(json.Unmarshal(text, &s.GroupSpec), json.Unmarshal(text, &s.given))
}

// checkTurnedOff returns a conflict if the group has an option that the request turns off.
// [LogReaders.CreateGroup] takes those for omitted.
func (s *groupSpec) checkTurnedOff(have *control.GroupSettings) error {
	var differences []string
	if s.Settings.Order == "none" && have.Order == "key" {
		differences = append(differences, "order is key, asked for none")
	}
	note := func(name string, is bool) {
		if asked, given := s.given.Settings[name].(bool); given && is && !asked {
			differences = append(differences, name+" is true, asked for false")
		}
	}
	note("fair_keys", have.FairKeys)
	note("dead_letter_expired", have.DeadLetterExpired)
	if len(differences) == 0 {
		return nil
	}
	return code.New(code.Conflict, "group %s already exists with different settings: %s", s.Name, strings.Join(differences, "; "))
}
