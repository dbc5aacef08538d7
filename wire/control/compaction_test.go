// SPDX-License-Identifier: Apache-2.0

package control_test

import (
	"testing"
	"time"

	"margay.dev/wire/control"
)

const oneDay = 24 * time.Hour

func spanOf(d time.Duration) *control.Duration { return new(control.Duration(d)) }

func TestLongestLagOfANewLog(t *testing.T) {
	for name, c := range map[string]struct {
		preset string
		spec   control.LogSpec
		want   time.Duration
	}{
		"cache":           {control.PresetCache, control.LogSpec{}, 7 * oneDay},
		"keep newest":     {control.PresetStream, control.LogSpec{Keep: new(control.KeepNewest)}, 7 * oneDay},
		"given":           {control.PresetCache, control.LogSpec{MaxCompactionLag: spanOf(time.Hour)}, time.Hour},
		"no limit":        {control.PresetCache, control.LogSpec{MaxCompactionLag: spanOf(0)}, 0},
		"long least lag":  {control.PresetCache, control.LogSpec{CompactionLag: spanOf(30 * oneDay)}, 60 * oneDay},
		"longest of both": {control.PresetCache, control.LogSpec{CompactionLag: spanOf(control.MaxTTL)}, control.MaxTTL},
		"memory":          {control.PresetCache, control.LogSpec{Storage: new(control.StorageMemory)}, 0},
		"Kafka topic":     {control.PresetCache, control.LogSpec{KafkaConfigs: new("cleanup.policy=compact")}, 0},
		"declared again":  {control.PresetCache, control.LogSpec{KafkaConfigs: new("")}, 0},
		"queue":           {control.PresetQueue, control.LogSpec{}, 0},
		"stream":          {control.PresetStream, control.LogSpec{}, 0},
	} {
		c.spec.Name = "a"
		l, problems := c.spec.Log(c.preset, "t", "n")
		if len(problems) > 0 || l.MaxCompactionLag() != c.want {
			t.Errorf("%s: the lag is %v, want %v; problems: %v", name, l.MaxCompactionLag(), c.want, problems)
		}
	}
}

func TestBadLongestLagIsRefusedByName(t *testing.T) {
	for name, c := range map[string]struct {
		preset string
		patch  control.LogPatch
	}{
		"negative":          {control.PresetCache, control.LogPatch{MaxCompactionLag: spanOf(-time.Hour)}},
		"too short":         {control.PresetCache, control.LogPatch{MaxCompactionLag: spanOf(time.Millisecond)}},
		"too long":          {control.PresetCache, control.LogPatch{MaxCompactionLag: spanOf(control.MaxTTL + time.Hour)}},
		"too precise":       {control.PresetCache, control.LogPatch{MaxCompactionLag: spanOf(time.Second + time.Microsecond)}},
		"below the least":   {control.PresetCache, control.LogPatch{MaxCompactionLag: spanOf(time.Hour), CompactionLag: spanOf(oneDay)}},
		"least is above it": {control.PresetCache, control.LogPatch{CompactionLag: spanOf(8 * oneDay)}},
		"queue":             {control.PresetQueue, control.LogPatch{MaxCompactionLag: spanOf(time.Hour)}},
	} {
		l, _ := (&control.LogSpec{Name: "a"}).Log(c.preset, "t", "n")
		if problems := c.patch.Apply(&l); len(problems) != 1 || problems[0].Path != "max_compaction_lag" {
			t.Errorf("%s: the problems are %v", name, problems)
		}
	}
}

func TestChangeKeepsTheLagsAndConfigsOfAStoredLog(t *testing.T) {
	const stored = "cleanup.policy=compact;max.compaction.lag.ms=5"
	l, _ := (&control.LogSpec{Name: "a", KafkaConfigs: new(stored), CompactionLag: spanOf(time.Hour)}).Log(control.PresetCache, "t", "n")
	if problems := (&control.LogPatch{TTL: spanOf(time.Hour)}).Apply(&l); len(problems) > 0 || l.KafkaConfigs != stored {
		t.Errorf("another change has left %q, and the problems %v", l.KafkaConfigs, problems)
	}
	if problems := (&control.LogPatch{MaxCompactionLag: spanOf(0)}).Apply(&l); len(problems) > 0 || l.KafkaConfigs != "cleanup.policy=compact" {
		t.Errorf("removing the lag has left %q, and the problems %v", l.KafkaConfigs, problems)
	}
}
