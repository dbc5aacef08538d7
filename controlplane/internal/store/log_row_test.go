// SPDX-License-Identifier: Apache-2.0

package store

import (
	"strings"
	"testing"
	"time"

	"margay.dev/wire/control"
)

// changedLog returns a log that differs in one setting from a blank one with fsync interval.
func changedLog(s *control.LogSetting) (l control.Log) {
	l.Fsync = control.FsyncInterval
	switch s.Type {
	case control.SettingDuration:
		s.Set(&l, time.Hour)
	case control.SettingSwitch:
		s.Set(&l, true)
	case control.SettingWord, control.SettingText:
		s.Set(&l, "word")
	default:
		s.Set(&l, 7)
	}
	if s.Name == "max_compaction_lag" {
		l.SetMaxCompactionLag(time.Hour)
	}
	return l
}

func TestRowStoresEverySetting(t *testing.T) {
	for _, s := range control.LogSettings() {
		l := changedLog(&s)
		read := new(newLogRow(&Log{Log: l})).log()
		if got, want := s.Text(new(control.NewLogDocument(&read.Log))), s.Text(new(control.NewLogDocument(&l))); got != want {
			t.Errorf("%s is %s after a round trip, want %s", s.Name, got, want)
		}
	}
}

func TestAuditShowsEverySettingExceptFreeText(t *testing.T) {
	for _, s := range control.LogSettings() {
		changed := differences(auditedSettings(&control.Log{Fsync: control.FsyncInterval}), auditedSettings(new(changedLog(&s))))
		shown := len(changed) > 0 && strings.HasPrefix(changed[0], s.Name+"=")
		if shown != (s.Type != control.SettingText) {
			t.Errorf("a change of %s, a %s, is shown as %q", s.Name, s.Type, changed)
		}
	}
}
