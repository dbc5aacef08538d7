// SPDX-License-Identifier: Apache-2.0

package state

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"margay.dev/schemas"
)

// Mode limits the changes to a subject or a namespace.
type Mode string

// The modes.
const (
	ReadWrite        Mode = "READWRITE"
	ReadOnly         Mode = "READONLY"
	ReadOnlyOverride Mode = "READONLY_OVERRIDE" // as the namespace's mode, it overrides those of subjects
	Import           Mode = "IMPORT"
)

// ParseMode accepts a mode in any case.
func ParseMode(name string) (Mode, error) {
	mode := Mode(strings.ToUpper(name))
	if !slices.Contains([]Mode{ReadWrite, ReadOnly, ReadOnlyOverride, Import}, mode) {
		return "", Errorf(InvalidMode, "mode %.40q is not one of READWRITE, READONLY, READONLY_OVERRIDE and IMPORT", name)
	}
	return mode, nil
}

// Settings returns a subject's own settings, or the namespace's if the subject is empty.
func (s *State) Settings(subject string) Settings {
	if e := s.index.get(bySettings + subjectPart(subject)); e != nil {
		return *e.Settings
	}
	return Settings{Subject: subject}
}

// Level returns the compatibility level that applies to a subject.
func (s *State) Level(subject string) schemas.Level {
	return cmp.Or(s.Settings(subject).Level, s.Settings("").Level, schemas.Backward)
}

// Mode returns the mode that applies to a subject.
func (s *State) Mode(subject string) Mode {
	shared := s.Settings("").Mode
	if shared == ReadOnlyOverride {
		return shared
	}
	return cmp.Or(s.Settings(subject).Mode, shared, ReadWrite)
}

func (s *State) requireWritable(subject string) error {
	if mode := s.Mode(subject); mode == ReadOnly || mode == ReadOnlyOverride {
		return Errorf(NotPermitted, "%s is in %s mode", scopeName(subject), mode)
	}
	return nil
}

func scopeName(subject string) string {
	if subject == "" {
		return "the namespace"
	}
	return fmt.Sprintf("subject %q", subject)
}

// Configure decides a change of the level and of Normalize. An empty value keeps the present one.
func (s *State) Configure(subject string, level schemas.Level, normalize *bool) ([]Entry, error) {
	if err := s.requireWritable(subject); err != nil {
		return nil, err
	}
	next := s.Settings(subject)
	next.Level = cmp.Or(level, next.Level)
	next.Normalize = cmp.Or(normalize, next.Normalize)
	return s.replaceSettings(next)
}

// ResetConfig decides the removal of the level and of Normalize.
func (s *State) ResetConfig(subject string) ([]Entry, error) {
	old := s.Settings(subject)
	if subject != "" && old.Level == "" && old.Normalize == nil {
		return nil, errNoSubject(subject)
	}
	if err := s.requireWritable(subject); err != nil {
		return nil, err
	}
	return s.replaceSettings(Settings{Subject: subject, Mode: old.Mode})
}

// SetMode decides a change of the mode. Without force, an import begins only where there are no versions.
func (s *State) SetMode(subject string, mode Mode, force bool) ([]Entry, error) {
	prefix := ""
	if subject != "" {
		prefix = subjectPart(subject)
	}
	if mode == Import && s.Mode(subject) != Import && !force && first(s.All(prefix, Live)) != nil {
		return nil, Errorf(NotPermitted, "%s has schemas: import with `margay schema import`, or set force=true", scopeName(subject))
	}
	next := s.Settings(subject)
	next.Mode = mode
	return s.replaceSettings(next)
}

// ResetMode decides the removal of the mode.
func (s *State) ResetMode(subject string) ([]Entry, error) {
	next := s.Settings(subject)
	if subject != "" && next.Mode == "" {
		return nil, errNoSubject(subject)
	}
	next.Mode = ""
	return s.replaceSettings(next)
}

// EndSettings decides the removal of all settings, once the namespace has been deleted. If a subject has been
// registered since, the settings are in use and stay.
func (s *State) EndSettings() (entries []Entry) {
	if s.head.Versions > 0 {
		return nil
	}
	for e := range s.index.ascend(bySettings) {
		entries = append(entries, Entry{Settings: &Settings{Subject: e.Settings.Subject}})
	}
	return entries
}

func (s *State) replaceSettings(next Settings) ([]Entry, error) {
	if reflect.DeepEqual(next, s.Settings(next.Subject)) {
		return nil, nil
	}
	// A namespace that is full and read-only needs a mode for the subject that is to be deleted. There is at
	// most one such entry for each version, so the size stays bounded.
	if next.Subject == "" || s.has(next.Subject, WithDeleted) {
		return []Entry{{Settings: &next}}, nil
	}
	return s.admit(Entry{Settings: &next})
}
