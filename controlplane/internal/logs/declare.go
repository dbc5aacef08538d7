// SPDX-License-Identifier: Apache-2.0

package logs

import (
	"cmp"
	"context"
	"errors"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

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
			if created || (err != nil && !errors.Is(err, code.AlreadyExists)) {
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
	for _, s := range control.LogSettings() {
		if s.Change != control.ChangeFree {
			s.Set(&spec, cmp.Or(s.Get(&spec), s.Get(have)))
		}
	}
	return spec
}

// patchTo returns the patch that results in want. It has a lasting setting only if spec gives it.
func patchTo(want *control.Log, spec *control.LogSpec) (patch control.LogPatch) {
	for _, s := range control.LogSettings() {
		if s.Change == control.ChangeFree {
			s.Set(&patch, s.Get(want))
		} else {
			s.Set(&patch, s.Get(spec))
		}
	}
	return patch
}
