// SPDX-License-Identifier: Apache-2.0

package control

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func groupSettings() (all []Setting) {
	for _, s := range GroupSettingList() {
		all = append(all, s.Setting)
	}
	return all
}

func TestGroupStructHasTheDeclaredSettings(t *testing.T) {
	wantFields[GroupSettings](t, groupSettings())
	// The tag does not list the default delays.
	described := slices.DeleteFunc(groupSettings(), func(s Setting) bool { return s.Name == "backoff" })
	wantDescribed[GroupSettings](t, described)
}

func TestEveryGroupSettingIsStoredUnderItsBit(t *testing.T) {
	defaults := batch.DefaultGroupSettings()
	for _, s := range GroupSettingList() {
		var settings GroupSettings
		s.Set(&settings, sample(&s.Setting))
		stored, err := settings.Stored()
		if err != nil {
			t.Fatal(err)
		}
		read, _, err := batch.ReadGroupSettings(stored.AppendTo(nil))
		if got := s.Get(new(NewGroupSettings(&read))); err != nil || !reflect.DeepEqual(got, s.Get(&settings)) {
			t.Errorf("%s is %v after a round trip, want %v: %v", s.Name, got, s.Get(&settings), err)
		}
		if changed := ^stored.EqualFields(defaults); changed != s.Keep {
			t.Errorf("%s changes the fields %b, and declares %b", s.Name, changed, s.Keep)
		}
	}
}

func TestBrokersEnforceTheDeclaredRanges(t *testing.T) {
	for _, s := range GroupSettingList() {
		if s.Max == 0 {
			continue
		}
		step := int64(1)
		if s.Type == SettingDuration {
			step = int64(time.Microsecond)
		}
		// Zero is always valid: it means the default or a removal.
		for value, valid := range map[int64]bool{s.Min - step: s.Min == step, s.Min: true, s.Max: true, s.Max + step: false} {
			var settings GroupSettings
			s.Set(&settings, value)
			if err := settings.Validate(); (err == nil) != valid {
				t.Errorf("%s of %s: got %v, want valid to be %v", s.Name, s.format(value), err, valid)
			}
		}
	}
}

func TestPatchWithoutAValueRestoresTheDefault(t *testing.T) {
	var settings GroupSettings
	for _, s := range GroupSettingList() {
		s.Set(&settings, sample(&s.Setting))
	}
	for _, s := range GroupSettingList() {
		if err := settings.Patch(&GroupSettings{}, []string{s.Name}); err != nil {
			t.Fatal(err)
		}
		if s.Get(&settings) == nil {
			t.Errorf("%s is omitted, so an update would keep it", s.Name)
		}
	}
	if got, want := settings.Effective(), NewGroupSettings(new(batch.DefaultGroupSettings())); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestPatchRefusesWhatTheClientWouldMisread(t *testing.T) {
	for name, patch := range map[string]GroupSettings{
		"max_attempts": {MaxAttempts: new(-1)}, "delete_after": {DeleteAfter: new(Duration(-1))}, "order": {Order: "keys"}, "ORDER": {},
	} {
		if err := new(GroupSettings).Patch(&patch, []string{name}); !errors.Is(err, code.BadRequest) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v, want a bad_request that names it", name, err)
		}
	}
}

func TestLossOfGroupUpdateNamesTheGroup(t *testing.T) {
	wide := GroupSettings{DeleteAfter: new(Duration(0))}
	narrow := GroupSettings{DeleteAfter: new(Duration(time.Hour)), Filter: &KeyFilter{Keys: []string{"k"}}}
	const want = "deletes the group g with its waiting messages and its dead letters once it has had no consumer for 1h, " +
		"and skips any waiting messages of the group g that its new filter does not select"
	if got := LossOfGroupUpdate("g", &wide, &narrow); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := LossOfGroupUpdate("g", &narrow, &wide); got != "" {
		t.Errorf("the opposite change loses %q", got)
	}
}
