// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"slices"

	"margay.dev/wire/code"
)

// Log builds a catalog entry from the spec and returns it with all validation errors. Only omitted
// fields get defaults: an explicit shard count of 0 is an error.
func (s *LogSpec) Log(preset, tenant, namespace string) (Log, []Problem) {
	return s.LogFor(preset, tenant, namespace, 1)
}

// LogFor is like [LogSpec.Log] for a cluster with the given number of brokers.
func (s *LogSpec) LogFor(preset, tenant, namespace string, brokers int) (Log, []Problem) {
	l := Log{Tenant: tenant, Namespace: namespace, Name: s.Name, Preset: cmp.Or(preset, PresetStream)}
	if brokers >= DefaultReplicas {
		l.Replicas = DefaultReplicas
	}
	for _, setting := range LogSettings() {
		setting.Set(&l, cmp.Or(setting.Get(s), setting.defaultFor(&l)))
	}
	l.dropImplied()
	var ps problems
	s.applyMaxLag(&l, &ps)
	return l, append(ps, l.ValidateFor(brokers)...)
}

// dropImplied empties the words that a [Log] holds as "".
func (l *Log) dropImplied() {
	if l.Partitioner == PartitionerXXH64 {
		l.Partitioner = ""
	}
	if l.Unmatched == UnmatchedKeep {
		l.Unmatched = ""
	}
}

// Spec returns a spec that creates a log with the same settings. It omits a zero unless that has a meaning,
// or would otherwise become a default.
func (l *Log) Spec() LogSpec {
	spec, document := LogSpec{Name: l.Name}, NewLogDocument(l)
	// A spec states the longest lag once, and not also as the config that stores it.
	if l.Keep == KeepNewest {
		others := *l
		others.SetMaxCompactionLag(0)
		document.KafkaConfigs = others.KafkaConfigs
	}
	for _, s := range LogSettings() {
		switch value := s.Get(&document); {
		case !isZero(value):
			s.Set(&spec, value)
		case s.appliesTo(l) && (s.Zero != "" || s.Default != nil || s.defaultOf != nil):
			s.Set(&spec, cmp.Or(s.Implied, value))
		}
	}
	return spec
}

// Apply changes the log and lists everything that is wrong with the result on a single node.
func (p *LogPatch) Apply(l *Log) []Problem { return p.ApplyFor(l, 1) }

// ApplyFor is like [LogPatch.Apply] for a cluster with the given number of brokers. A log that has
// more replicas than that may keep them.
func (p *LogPatch) ApplyFor(l *Log, brokers int) []Problem {
	brokers = max(brokers, l.Replicas)
	before := *l
	var fixed problems
	p.applyShards(l, &fixed)
	if p.Storage != nil && *p.Storage != l.Storage {
		fixed.add("storage", "cannot change from %q to %q: create a new %s", l.Storage, *p.Storage, l.Preset)
	}
	p.applyKeep(l, &fixed)
	p.applyTier(l, &fixed)
	p.applyImportSource(l, &fixed)
	for _, s := range LogSettings() {
		// A setting gets its default only when it begins to apply, because its zero may be deliberate later.
		if s.appliesTo(l) != s.appliesTo(&before) {
			s.Set(l, s.defaultFor(l))
		}
		if value := s.Get(p); value != nil && s.Change != ChangeGuarded {
			s.Set(l, value)
		}
	}
	l.dropImplied()
	if p.MinAck == nil && l.Replicas > 1 && l.Ack == AckLeader && l.MinAck == AckQuorum {
		l.MinAck = AckLeader // its default follows the rule
	}
	p.applyLags(l, before.CompactionLag, &fixed)
	return append(fixed, l.ValidateFor(brokers)...)
}

// Reset makes the patch give the named settings the defaults that they have in l after the patch. It returns
// [code.BadRequest] if a name is not that of a field of the patch.
func (p *LogPatch) Reset(l *Log, names []string) error {
	for _, name := range names {
		// move_keys is a consent rather than a setting, and absent by default.
		known := slices.ContainsFunc(LogSettings(), func(s LogSetting) bool { return s.Name == name && s.field(p).IsValid() })
		if !known && name != "move_keys" {
			return code.New(code.BadRequest, "%.100q is not a setting that can be changed", name)
		}
	}
	after, zero := *l, LogDocument{FsyncInterval: new(Duration)}
	for _, s := range LogSettings() {
		if slices.Contains(names, s.Name) {
			s.Set(p, cmp.Or(s.defaultFor(&after), s.Get(&zero)))
		}
		if value := s.Get(p); value != nil {
			s.Set(&after, value)
		}
	}
	return nil
}

// applyKeep allows Keep to change only from KeepAll, because only such a log has the records that
// the other modes need. In the other direction, replaced and settled records are already gone and
// relocated ones have no readable offset, so a replay would silently be incomplete.
func (p *LogPatch) applyKeep(l *Log, fixed *problems) {
	if p.Keep == nil || *p.Keep == l.Keep {
		return
	}
	const no = "cannot change from %q to %.100q: records that were %s are gone, and reading from the start would not return every remaining %s; create a new %s"
	switch l.Keep {
	case KeepNewest:
		fixed.add("keep", no, l.Keep, *p.Keep, "replaced", "key", l.Preset)
		return
	case KeepUnsettled:
		fixed.add("keep", no, l.Keep, *p.Keep, "settled", "message", l.Preset)
		return
	}
	// With KeepNewest a moved key would have two values. With KeepUnsettled, a shard that was added without
	// the log's groups would delete what its first group has settled.
	if l.FirstShards != 0 {
		fixed.add("keep", "cannot change from %q to %.100q in a log with added shards: create a new %s", l.Keep, *p.Keep, l.Preset)
		return
	}
	l.Keep = *p.Keep
}

// differences returns the settings in which two logs differ. It skips those that given omits, unless given is nil.
func differences(have, want *LogDocument, given *LogSpec) (list []Difference) {
	for _, s := range LogSettings() {
		switch d := (Difference{s.Name, s.Text(have), s.Text(want)}); {
		case d.Have == d.Want:
		case given != nil && s.Get(given) == nil:
		case s.Name == "shards" && have.HadShards(want.Shards): // a program from before an addition must still start
		case s.Name == "partitioner" && have.FirstShards == 1 && want.Shards == 1: // it may have changed with the added shards
		default:
			list = append(list, d)
		}
	}
	return list
}

// SettingsDiffer returns a problem for each setting that differs between have and want.
func SettingsDiffer(have, want *Log) (ps []Problem) {
	for _, d := range differences(new(NewLogDocument(have)), new(NewLogDocument(want)), nil) {
		ps = append(ps, d.Problem())
	}
	return ps
}

// Differences returns the settings that the spec gives, and that an existing log of the preset does not have.
// An operator may have changed the others, and an application that declares its log at every start must still
// start.
func (s *LogSpec) Differences(preset string, have *LogDocument) []Difference {
	want, _ := s.Log(preset, have.Tenant, have.Namespace) // an invalid value differs from that of any log
	return differences(have, new(NewLogDocument(&want)), s)
}

// Grown reports whether shards have been added to the log.
func (l *Log) Grown() bool { return l.FirstShards != 0 && l.Shards > l.FirstShards }

// HadShards reports whether n is between the log's original and its current number of shards. A
// program that states such a number was written for this log.
func (l *Log) HadShards(n int) bool { return hadShards(l.FirstShards, l.Shards, n) }

// HadShards is like [Log.HadShards].
func (d *LogDocument) HadShards(n int) bool { return hadShards(d.FirstShards, d.Shards, n) }

func hadShards(first, current, n int) bool {
	return n == current || (first != 0 && first <= n && n < current)
}

// IsQueue reports whether the log was created as a queue, or keeps only unsettled messages.
func (l *Log) IsQueue() bool { return l.Preset == PresetQueue || l.Keep == KeepUnsettled }

// LossOfGrowth names everything that [LogPatch.MoveKeys] consents to.
const LossOfGrowth = "keys move to other shards, so a key's order and a group's key limits do not hold across the change. " +
	"Conditions, counters, touches, watches and a named producer's records with a key are refused permanently. " +
	"A get by key can be refused once old records are deleted, and a repeated margay log replay duplicates records. " +
	"Order, priorities, atomic batches and AckAndPublish work only within a shard, a message's id needs its shard, " +
	"and the shards divide a group's throttle"

// CannotGrow returns the reason why a request that cannot ask for consent, such as Kafka's, may not add shards
// to the log, or "" if it may. Kafka's users expect a topic's keys to move, but not what a queue loses.
func (l *Log) CannotGrow() string {
	if reason := l.neverGrows(); reason != "" || !l.IsQueue() {
		return reason
	}
	return "a queue gets more shards only with consent, because its groups lose their key order: run `margay queue update --shards`"
}

// neverGrows returns the reason why the log cannot get more shards even with consent, or "" if it can.
func (l *Log) neverGrows() string {
	switch {
	case l.Keep == KeepNewest || l.Preset == PresetCache:
		return "a cache or compacted topic cannot grow, because a key that moves would have two values; " +
			"copy it as docs/guide/caches.md#more-shards describes"
	case l.Storage == StorageMemory:
		return "a log in memory cannot grow; create a new " + l.Preset
	}
	return ""
}

// validateGrown refuses added shards in a log that could not have grown.
func (l *Log) validateGrown(ps *problems) {
	switch {
	case l.FirstShards == 0:
	case l.FirstShards < 0 || l.FirstShards > l.Shards:
		ps.add("first_shards", "%d is not between 1 and the number of shards, %d", l.FirstShards, l.Shards)
	case l.neverGrows() != "":
		ps.add("first_shards", "must be 0: %s", l.neverGrows())
	}
}

// applyShards adds shards, and changes the partitioner if it has not mattered so far.
func (p *LogPatch) applyShards(l *Log, fixed *problems) {
	had := l.Shards
	switch {
	case p.Shards == nil || *p.Shards == had:
	case *p.Shards < had:
		fixed.add("shards", "cannot change from %d to %d: shards cannot be removed; create a new %s", had, *p.Shards, l.Preset)
	case l.neverGrows() != "":
		fixed.add("shards", "cannot change from %d to %d: %s", had, *p.Shards, l.neverGrows())
	case *p.Shards > MaxShards: // before the consent, which would be of no use
		fixed.add("shards", "%d is not between 1 and %d", *p.Shards, MaxShards)
	case !p.MoveKeys:
		fixed.add("shards", "cannot change from %d to %d without move_keys (--move-keys): %s", had, *p.Shards, LossOfGrowth)
	default:
		l.Shards = *p.Shards
		if l.FirstShards == 0 {
			l.FirstShards = had
		}
	}
	if p.Partitioner == nil {
		return
	}
	wanted := *p.Partitioner
	if wanted == PartitionerXXH64 {
		wanted = ""
	}
	if wanted != l.Partitioner && (had > 1 || l.Shards == 1) {
		fixed.add("partitioner", "can change only while a log of one shard gets more")
		return
	}
	l.Partitioner = wanted
}
