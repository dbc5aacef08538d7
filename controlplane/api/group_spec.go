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
// [margay.dev/client.Group.Declare] takes those for omitted.
func (s *groupSpec) checkTurnedOff(have *control.GroupSettings) error {
	var differences []string
	for _, setting := range control.GroupSettingList() {
		asked := s.given.Settings[setting.Name]
		turnsOff := asked == false || (asked != nil && asked == setting.Implied)
		if is, want := setting.Text(have), setting.Text(&s.Settings); turnsOff && is != want {
			differences = append(differences, setting.Name+" is "+is+", asked for "+want)
		}
	}
	if len(differences) == 0 {
		return nil
	}
	return code.New(code.Conflict, "group %s already exists with different settings: %s", s.Name, strings.Join(differences, "; "))
}
