// SPDX-License-Identifier: Apache-2.0

package topicconfig

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/control"
)

func newLog(tb testing.TB, preset string, spec control.LogSpec) control.Log {
	tb.Helper()
	spec.Name = "t"
	l, problems := spec.LogFor(preset, "a", "b", 3)
	if len(problems) > 0 {
		tb.Fatal(problems)
	}
	return l
}

func set(t *Table, l control.Log, name, value string) (control.Log, *errcode.Error) {
	w, refusal := t.Edit(t.Overrides(&l), []Edit{{Name: name, Value: value}})
	if refusal != nil {
		return l, refusal
	}
	return t.Apply(l, w)
}

// Tools send back what they were told, defaults included.
func TestEveryDescribedValueIsAccepted(t *testing.T) {
	table := NewTable(Broker{MaxBatch: 1 << 20, Retention: time.Hour})
	for _, preset := range []string{control.PresetStream, control.PresetCache, control.PresetQueue} {
		l := newLog(t, preset, control.LogSpec{})
		for _, c := range table.Describe(&l) {
			next, refusal := set(table, l, c.Name, *c.Value)
			if got, ok := table.Overrides(&next)[c.Name]; refusal != nil || !ok || got != *c.Value {
				t.Errorf("%s: %s=%s reads back as %q: %v", preset, c.Name, *c.Value, got, refusal)
			}
		}
	}
}

func TestAcceptedEditsReadBackAndSurviveThePatch(t *testing.T) {
	numbers := []string{"-1", "0", "1", "14", "999", "1000", "5000", "3600000", "86400000", "2000000000", "999999999999", maxLong}
	values := map[string][]string{
		cleanupPolicy: {"delete", "delete", "", "compact", "compact,delete", "delete,compact"}, timestampType: {createTime, logAppendTime},
		retentionMillis: numbers, retentionBytes: numbers, segmentBytes: numbers, segmentMillis: numbers,
		tombstoneMillis: numbers, minCompactionLag: numbers, maxCompactionLag: numbers,
		remoteStorage: {"true", "true", "false"}, localMillis: append([]string{"-2"}, numbers...), localBytes: append([]string{"-2"}, numbers...),
	}
	names := slices.Sorted(maps.Keys(values))
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		table := NewTable(Broker{MaxBatch: 1 << 20, Retention: time.Duration(seed%2) * time.Hour})
		l := newLog(t, control.PresetStream, control.LogSpec{})
		want := table.Overrides(&l)
		for range 20 {
			e := Edit{Name: names[random.IntN(len(names))]}
			e.Value = values[e.Name][random.IntN(len(values[e.Name]))]
			if random.IntN(4) == 0 {
				e.Op = kmsg.IncrementalAlterConfigOpDelete
			}
			w, refusal := table.Edit(want, []Edit{e})
			if refusal != nil {
				continue
			}
			next, refusal := table.Apply(l, w)
			if refusal != nil {
				continue
			}
			patch := Patch(&l, &next)
			if problems := patch.ApplyFor(&l, 3); len(problems) > 0 || l != next {
				t.Fatalf("seed %d: %+v: the control plane stores %+v, want %+v: %v", seed, e, l, next, problems)
			}
			want = w.overrides
			if got := table.Overrides(&l); !maps.Equal(got, want) {
				t.Fatalf("seed %d: after %+v the overrides are %v, want %v", seed, e, got, want)
			}
			if !w.Policy().Delete && (l.TTL != 0 || l.MaxAge != 0 || l.MaxBytes != 0) {
				t.Fatalf("seed %d: %v deletes records: %+v", seed, want, l)
			}
		}
	}
}

func TestUnrelatedEditLeavesANativeLogAlone(t *testing.T) {
	table := NewTable(Broker{MaxBatch: 1 << 20, Retention: time.Minute})
	span := func(d time.Duration) *control.Duration { return new(control.Duration(d)) }
	for _, l := range []control.Log{
		newLog(t, control.PresetStream, control.LogSpec{}),
		newLog(t, control.PresetStream, control.LogSpec{MaxAge: span(2 * control.MaxTTL), SegmentAge: span(time.Hour)}),
		newLog(t, control.PresetStream, control.LogSpec{Tiered: new(true), LocalMaxBytes: new(int64(1 << 30))}),
		newLog(t, control.PresetQueue, control.LogSpec{MaxAge: span(time.Hour), SegmentAge: span(time.Hour)}),
		newLog(t, control.PresetCache, control.LogSpec{TTL: span(1500 * time.Microsecond)}),
	} {
		next, refusal := set(table, l, "preallocate", "true")
		if refusal != nil {
			t.Fatal(refusal)
		}
		// A stored policy would make the broker expire the records that have no TTL.
		_, stored := storedPolicy(&next)
		if got, want := next.MaxCompactionLag(), l.MaxCompactionLag(); got != want {
			t.Errorf("the longest compaction lag of a %s became %v, want %v", l.Preset, got, want)
		}
		next.KafkaConfigs = l.KafkaConfigs
		if stored || next != l {
			t.Errorf("%+v became %+v; policy stored: %t", l, next, stored)
		}
	}
}

func TestPromisesDependOnTheLog(t *testing.T) {
	table := NewTable(Broker{MaxBatch: 1 << 20})
	for _, tc := range []struct {
		spec        control.LogSpec
		name, value string
		accepted    bool
	}{
		{control.LogSpec{}, minInSync, "2", true},
		{control.LogSpec{}, minInSync, "3", false},
		{control.LogSpec{}, remoteStorage, "true", true},
		{control.LogSpec{OnFull: new(control.OnFullDropOldest)}, remoteStorage, "true", false},
		{control.LogSpec{Keep: new(control.KeepNewest)}, remoteStorage, "true", false},
		{control.LogSpec{Tiered: new(true)}, remoteStorage, "false", false},
		{control.LogSpec{Tiered: new(true)}, cleanupPolicy, "compact", false},
		{control.LogSpec{Tiered: new(true)}, "remote.log.copy.disable", "true", false},
		{control.LogSpec{}, "remote.log.copy.disable", "true", true},
		{control.LogSpec{Replicas: new(1)}, minInSync, "2", false},
		{control.LogSpec{Ack: new(control.AckLeader)}, minInSync, "2", false},
		{control.LogSpec{}, "flush.messages", "1", true},
		{control.LogSpec{Fsync: new(control.FsyncNever)}, "flush.messages", "1", false},
		{control.LogSpec{Fsync: new(control.FsyncInterval)}, "flush.ms", "100", true},
		{control.LogSpec{Fsync: new(control.FsyncInterval)}, "flush.ms", "99", false},
		{control.LogSpec{Keep: new(control.KeepUnsettled)}, cleanupPolicy, "compact", false},
		{control.LogSpec{}, "leader.replication.throttled.replicas", "0:1, 1:2", true},
		{control.LogSpec{}, "leader.replication.throttled.replicas", "0:1;a=b", false},
	} {
		if _, refusal := set(table, newLog(t, control.PresetStream, tc.spec), tc.name, tc.value); (refusal == nil) != tc.accepted {
			t.Errorf("%s=%s with %+v: %v", tc.name, tc.value, tc.spec, refusal)
		}
	}
}

func TestReplyWithoutASettingIsNoticed(t *testing.T) {
	table := NewTable(Broker{MaxBatch: 1 << 20})
	for name, value := range map[string]string{minCompactionLag: "1000", timestampType: logAppendTime, maxMessageBytes: "100"} {
		l, refusal := set(table, newLog(t, control.PresetCache, control.LogSpec{}), name, value)
		reply := control.NewLogDocument(&l)
		if refusal != nil || !Stored(&l, &reply) {
			t.Errorf("%s: a complete reply is rejected: %v", name, refusal)
		}
		reply.CompactionLag, reply.AppendTimestamps, reply.KafkaConfigs = 0, false, ""
		if Stored(&l, &reply) {
			t.Errorf("%s: a reply without it is accepted", name)
		}
	}
}

func TestProduceRulesFallBackOnTheTimestampDifference(t *testing.T) {
	l := control.Log{KafkaConfigs: control.FormatKafkaConfigs(Overrides{timestampDifference: "5", timestampAfter: "7", cleanupPolicy: "delete"})}
	var rules ProduceRules
	allocations := testing.AllocsPerRun(10, func() { rules = ProduceRulesOf(&l) })
	if want := (ProduceRules{MaxBytes: math.MaxInt64, MaxBefore: 5, MaxAfter: 7}); rules != want || allocations > 0 {
		t.Errorf("got %+v with %v allocations, want %+v", rules, allocations, want)
	}
}

// An operator sets the TTL for native publishers. Neither that nor a later edit may start to delete.
func TestNativeTTLGivesNoTopicADeletePolicy(t *testing.T) {
	table := NewTable(Broker{MaxBatch: 1 << 20})
	for _, tc := range []struct{ stored, policy, retention string }{
		{"cleanup.policy=compact", "compact", "-1"},
		{"cleanup.policy=compact;retention.ms=5000", "compact", "5000"},
		// The log was a stream. It is now like a native cache, whose TTL applies to later records.
		{"cleanup.policy=delete", "compact,delete", "3600000"},
	} {
		l := newLog(t, control.PresetCache, control.LogSpec{TTL: new(control.Duration(time.Hour)), KafkaConfigs: &tc.stored})
		for range 2 {
			described := map[string]string{}
			for _, c := range table.Describe(&l) {
				described[c.Name] = *c.Value
			}
			if l.HasDeletePolicy() || l.TTL != time.Hour || described[cleanupPolicy] != tc.policy || described[retentionMillis] != tc.retention {
				t.Errorf("%s: stored %q with TTL %v, described as %s with retention %s",
					tc.stored, l.KafkaConfigs, l.TTL, described[cleanupPolicy], described[retentionMillis])
			}
			l, _ = set(table, l, "preallocate", "true")
		}
	}
}

func TestRetentionOfACompactedTopicReplacesANativeTTLOnlyWithADeletePolicy(t *testing.T) {
	table := NewTable(Broker{MaxBatch: 1 << 20})
	l := newLog(t, control.PresetCache, control.LogSpec{TTL: new(control.Duration(time.Second)), KafkaConfigs: new("cleanup.policy=compact")})
	if next, _ := set(table, l, cleanupPolicy, "compact,delete"); next.TTL != 0 || !next.HasDeletePolicy() {
		t.Errorf("without a retention: stored %q with TTL %v", next.KafkaConfigs, next.TTL)
	}
	l, _ = set(table, l, retentionMillis, "60000")
	if l.TTL != time.Second || l.HasDeletePolicy() {
		t.Errorf("with a retention: stored %q with TTL %v", l.KafkaConfigs, l.TTL)
	}
	l, _ = set(table, l, cleanupPolicy, "compact,delete")
	if l.TTL != time.Minute || !l.HasDeletePolicy() {
		t.Errorf("with both: stored %q with TTL %v", l.KafkaConfigs, l.TTL)
	}
}

func TestUnknownOriginIsDecidedOnlyWhereARetentionApplies(t *testing.T) {
	table := NewTable(Broker{MaxBatch: 1 << 20})
	described := func(l *control.Log) bool {
		return slices.ContainsFunc(table.Describe(l), func(c Config) bool { return c.Name == expireUnknown })
	}
	if _, refusal := set(table, newLog(t, control.PresetCache, control.LogSpec{}), expireUnknown, "true"); refusal == nil {
		t.Error("a topic without a delete policy accepted the config")
	}
	l := newLog(t, control.PresetCache, control.LogSpec{TTL: new(control.Duration(time.Hour))})
	if described(&l) {
		t.Error("the config is described although it is not set")
	}
	for _, value := range []string{"true", "false"} {
		next, refusal := set(table, l, expireUnknown, value)
		expires, decided := next.ExpiresUnknownOrigin()
		if refusal != nil || !decided || expires != (value == "true") || next.HasDeletePolicy() != expires || !described(&next) {
			t.Errorf("%s: stored %q: %v", value, next.KafkaConfigs, refusal)
		}
	}
}
