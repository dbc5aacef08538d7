// SPDX-License-Identifier: Apache-2.0

package control

import (
	"maps"
	"strings"
	"testing"
	"time"
)

func TestKafkaConfigsRoundTrip(t *testing.T) {
	want := map[string]string{"cleanup.policy": "compact,delete", "a": "", "b": "0:1,1:2"}
	text := FormatKafkaConfigs(want)
	if text != "a=;b=0:1,1:2;cleanup.policy=compact,delete" {
		t.Errorf("formatted as %q", text)
	}
	if got := maps.Collect(KafkaConfigsOf(text)); !maps.Equal(got, want) {
		t.Errorf("read back %v", got)
	}
}

func TestInvalidTopicSettingsAreRefused(t *testing.T) {
	hour := new(Duration(time.Hour))
	for _, tc := range []struct {
		spec CacheSpec
		path string
	}{
		{CacheSpec{KafkaConfigs: new("a")}, "kafka_configs"},
		{CacheSpec{KafkaConfigs: new("=1")}, "kafka_configs"},
		{CacheSpec{KafkaConfigs: new("b=1;a=1")}, "kafka_configs"},
		{CacheSpec{KafkaConfigs: new("a=1;a=2")}, "kafka_configs"},
		{CacheSpec{KafkaConfigs: new("a=\x1b[31m")}, "kafka_configs"},
		{CacheSpec{KafkaConfigs: new("a=" + strings.Repeat("1", MaxKafkaConfigs))}, "kafka_configs"},
		{CacheSpec{CompactionLag: new(Duration(-1))}, "compaction_lag"},
		{CacheSpec{CompactionLag: new(Duration(MaxTTL + 1))}, "compaction_lag"},
		{CacheSpec{CompactionLag: hour, Storage: new(StorageMemory)}, "compaction_lag"},
		{CacheSpec{CompactionLag: hour, Keep: new(KeepAll)}, "compaction_lag"},
	} {
		tc.spec.Name = "x"
		if _, ps := tc.spec.Log("t", "n"); len(ps) != 1 || ps[0].Path != tc.path {
			t.Errorf("%+v: problems %v, want one of %s", tc.spec, ps, tc.path)
		}
	}
}

func TestPatchOnlyEndsAnImport(t *testing.T) {
	for _, c := range []struct {
		was, patched string
		accepted     bool
	}{
		{"a/1", "", true},
		{"a/1", "a/1", true},
		{"a/1", "a/2", false},
		{"", "a/1", false},
	} {
		spec := LogSpec{Name: "s"}
		l, problems := spec.Log(PresetStream, "default", "default")
		if len(problems) > 0 {
			t.Fatal(problems)
		}
		l.ImportSource = c.was
		patch := LogPatch{ImportSource: &c.patched}
		problems = patch.Apply(&l)
		if accepted := len(problems) == 0; accepted != c.accepted || (accepted && l.ImportSource != c.patched) {
			t.Errorf("from %q to %q: got %q, %v", c.was, c.patched, l.ImportSource, problems)
		}
	}
}
