// SPDX-License-Identifier: Apache-2.0

package logs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// onlyGiven drops the differences in settings that a spec omits. An operator may have changed those, and
// an application that declares its log at every start must still start.
func onlyGiven(differences []control.Problem, spec *control.LogSpec) []control.Problem {
	var given map[string]json.RawMessage
	text, _ := json.Marshal(spec) // it has only plain values
	_ = json.Unmarshal(text, &given)
	return slices.DeleteFunc(differences, func(p control.Problem) bool { return given[p.Path] == nil })
}

// Set creates a log, or gives the existing one the settings of spec. Omitted settings return to their
// defaults, except those that cannot change back, the replicas, the rule for unmatched messages, the
// longest compaction lag and the settings of a Kafka topic.
//
// Set changes only a version that admit accepts. A missing log has version 0.
func (s *Service) Set(
	ctx context.Context, preset, tenant, namespace string, spec control.LogSpec, admit func(version uint64) error,
) (control.Log, error) {
	name := catalog.Name{Tenant: tenant, Namespace: namespace, Name: spec.Name}
	for ctx.Err() == nil { // each further round follows another caller's change
		have, err := s.Store.Log(ctx, name)
		switch {
		case errors.Is(err, catalog.ErrNotFound):
			if err := admit(0); err != nil {
				return control.Log{}, err
			}
			l, created, err := s.Create(ctx, preset, tenant, namespace, spec)
			if created || err != nil && !errors.Is(err, code.AlreadyExists) {
				return l, err
			}
		case err != nil:
			return control.Log{}, Coded(err)
		case have.Preset != preset:
			return control.Log{}, errOtherPreset(&have)
		default:
			if err := admit(have.Version); err != nil {
				return control.Log{}, err
			}
			if l, err := s.replace(ctx, &have, spec); !errors.Is(err, catalog.ErrVersion) {
				return l, err
			}
		}
	}
	return control.Log{}, Coded(ctx.Err())
}

func errOtherPreset(have *control.Log) error {
	return code.New(code.AlreadyExists, "%s is the name of a %s; streams, caches and queues share one set of names", have.FullName(), have.Preset)
}

// replace changes one version of a log. If no setting differs, the version stays.
func (s *Service) replace(ctx context.Context, have *control.Log, spec control.LogSpec) (control.Log, error) {
	full := withLasting(spec, have)
	want, problems := full.LogFor(have.Preset, have.Tenant, have.Namespace, max(*full.Replicas, 1)) // Update counts the brokers
	if want.KafkaName != have.KafkaName {
		problems = append(problems, control.Problem{Path: "kafka_name", Message: "cannot change"})
	}
	if len(problems) > 0 {
		return control.Log{}, refuse(code.BadRequest, "invalid "+have.Preset+" settings", problems)
	}
	pinsOneCopy := spec.Replicas != nil && *spec.Replicas == 1 && !have.OneCopy
	if len(control.SettingsDiffer(have, &want)) == 0 && !pinsOneCopy {
		return *have, nil
	}
	patch := patchTo(&want, &spec)
	if have.HadShards(want.Shards) {
		patch.Shards = nil // a program from before an addition must still start
	}
	return s.Update(ctx, have.Preset, catalog.NameOf(have), have.Version, patch)
}

// withLasting completes a spec with the settings that [Service.Set] does not reset.
func withLasting(spec control.LogSpec, have *control.Log) control.LogSpec {
	spec.Shards = cmp.Or(spec.Shards, &have.Shards)
	spec.Replicas = cmp.Or(spec.Replicas, &have.Replicas)
	spec.Storage = cmp.Or(spec.Storage, &have.Storage)
	spec.Keep = cmp.Or(spec.Keep, &have.Keep)
	spec.Tiered = cmp.Or(spec.Tiered, &have.Tiered)
	spec.Partitioner = cmp.Or(spec.Partitioner, &have.Partitioner)
	spec.Unmatched = cmp.Or(spec.Unmatched, &have.Unmatched) // a program that does not state it leaves it to the operator
	spec.ImportSource = cmp.Or(spec.ImportSource, &have.ImportSource)
	spec.KafkaName = cmp.Or(spec.KafkaName, &have.KafkaName)
	spec.KafkaConfigs = cmp.Or(spec.KafkaConfigs, &have.KafkaConfigs)
	spec.AppendTimestamps = cmp.Or(spec.AppendTimestamps, &have.AppendTimestamps)
	return spec
}

// patchTo returns the patch that results in want. It has a lasting setting only if spec gives it.
func patchTo(want *control.Log, spec *control.LogSpec) control.LogPatch {
	return control.LogPatch{
		Shards:           spec.Shards,
		Replicas:         spec.Replicas,
		Storage:          spec.Storage,
		Keep:             spec.Keep,
		Tiered:           spec.Tiered,
		Partitioner:      spec.Partitioner,
		Unmatched:        spec.Unmatched,
		ImportSource:     spec.ImportSource,
		KafkaConfigs:     spec.KafkaConfigs,
		AppendTimestamps: spec.AppendTimestamps,
		MaxCompactionLag: spec.MaxCompactionLag,

		Ack:                &want.Ack,
		MinAck:             &want.MinAck,
		Fsync:              &want.Fsync,
		MaxKeys:            &want.MaxKeys,
		MaxBytes:           &want.MaxBytes,
		OnFull:             &want.OnFull,
		SegmentBytes:       &want.SegmentBytes,
		MaxDedupIDs:        &want.MaxDedupIDs,
		LocalMaxBytes:      &want.LocalMaxBytes,
		FsyncInterval:      new(control.Duration(want.FsyncInterval)),
		TTL:                new(control.Duration(want.TTL)),
		MaxAge:             new(control.Duration(want.MaxAge)),
		DedupWindow:        new(control.Duration(want.DedupWindow)),
		SegmentAge:         new(control.Duration(want.SegmentAge)),
		TombstoneRetention: new(control.Duration(want.TombstoneRetention)),
		CompactionLag:      new(control.Duration(want.CompactionLag)),
		LocalMaxAge:        new(control.Duration(want.LocalMaxAge)),
	}
}
