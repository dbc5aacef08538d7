// SPDX-License-Identifier: Apache-2.0

// Package logs validates API requests and applies them to the catalog. Every error has a code, and
// a validation error lists all problems.
package logs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/offsets"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Service manages the logs of a catalog. A request for one preset does not find logs of another,
// but all presets share one set of names.
type Service struct {
	Store  catalog.Logs
	Leader string // the node that every shard is given to
	Wall   func() time.Time
	// Brokers returns the number of brokers in the cluster. If it is nil, there is one.
	Brokers func(context.Context) (int, error)
	// Grow is like [catalog.Logs.Update] for a change that may add shards. If it is nil, such a change
	// is refused.
	Grow func(ctx context.Context, n catalog.Name, version uint64, change func(*control.Log) error) (control.Log, error)
	// CheckTier returns why no log can become tiered now, or nil. If it is nil, tiering is refused.
	CheckTier func(context.Context) error
}

// Create creates a log, or returns the existing one if it has the settings that spec gives. If the name is
// taken otherwise, it returns code.AlreadyExists with the differences.
func (s *Service) Create(ctx context.Context, preset, tenant, namespace string, spec control.LogSpec) (l control.Log, created bool, err error) {
	brokers := 1
	given := spec
	oneCopy := spec.Replicas != nil && *spec.Replicas == 1
	if s.Brokers != nil {
		if brokers, err = s.Brokers(ctx); err != nil {
			return control.Log{}, false, Coded(err)
		}
		// The default changes as brokers join and leave, and repeating a request must still succeed.
		if have, err := s.Get(ctx, preset, catalog.Name{Tenant: tenant, Namespace: namespace, Name: spec.Name}); err == nil {
			spec.Replicas, brokers = cmp.Or(spec.Replicas, &have.Replicas), max(brokers, have.Replicas)
		}
	}
	want, problems := spec.LogFor(preset, tenant, namespace, brokers)
	problems = append(problems, ConfigProblems(spec.KafkaConfigs)...)
	if len(problems) > 0 {
		what := "invalid " + preset + " settings"
		if lower := strings.ToLower(spec.Name); lower != spec.Name && control.ValidName(lower) {
			what = fmt.Sprintf("invalid %s name: use lower case, as in %s", preset, lower)
		}
		return control.Log{}, false, refuse(code.BadRequest, what, problems)
	}
	if want.Tiered {
		if err := s.AdmitTiered(ctx, catalog.NameOf(&want)); err != nil {
			return control.Log{}, false, err
		}
	}
	want.OneCopy = oneCopy
	want.ID, want.CreatedAt = batch.NewLogID(), s.Wall().UTC()
	have, err := s.Store.Create(ctx, want, s.Leader)
	switch {
	case err == nil:
		return have, true, nil
	case !errors.Is(err, catalog.ErrExists):
		return control.Log{}, false, Coded(err)
	case have.Preset != preset:
		return control.Log{}, false, errOtherPreset(&have)
	}
	var differ []control.Problem
	for _, d := range given.Differences(preset, new(control.NewLogDocument(&have))) {
		differ = append(differ, d.Problem())
	}
	if len(differ) > 0 {
		return control.Log{}, false, refuse(code.AlreadyExists, fmt.Sprintf("%s %s exists with other settings", preset, want.FullName()), differ)
	}
	if oneCopy && !have.OneCopy { // it has one copy by default, and the caller will ask the same again
		if pinned, err := s.Update(ctx, preset, catalog.NameOf(&have), have.Version, control.LogPatch{Replicas: new(1)}); err == nil {
			have = pinned
		}
	}
	return have, false, nil
}

// Get gets a log.
func (s *Service) Get(ctx context.Context, preset string, n catalog.Name) (control.Log, error) {
	l, err := s.Store.Log(ctx, n)
	if err == nil {
		err = is(preset)(&l)
	}
	if err != nil {
		return control.Log{}, Coded(err)
	}
	return l, nil
}

// List gets a page of the selected logs; see [catalog.Logs].
func (s *Service) List(ctx context.Context, q catalog.Query, after string, limit int) ([]control.Log, error) {
	page, err := s.Store.List(ctx, q, after, limit)
	return page, Coded(err)
}

// Update applies a patch. Version 0 matches any version.
func (s *Service) Update(ctx context.Context, preset string, n catalog.Name, version uint64, patch control.LogPatch) (_ control.Log, err error) {
	brokers := 1
	if s.Brokers != nil && patch.Replicas != nil {
		if brokers, err = s.Brokers(ctx); err != nil {
			return control.Log{}, Coded(err)
		}
	}
	update := s.Store.Update
	if patch.MoveKeys && patch.Shards != nil {
		if s.Grow == nil {
			return control.Log{}, code.New(code.Unsupported, "update %s: this control plane cannot add shards", n)
		}
		update = s.Grow
	}
	change := func(l *control.Log) error {
		if err := is(preset)(l); err != nil {
			return err
		}
		if problems := append(patch.ApplyFor(l, brokers), ConfigProblems(patch.KafkaConfigs)...); len(problems) > 0 {
			return refuse(code.BadRequest, "invalid change", problems)
		}
		if patch.Replicas != nil {
			l.OneCopy = l.Replicas == 1
		}
		if patch.SkipPast != nil {
			return skipPast(l, *patch.SkipPast, s.Wall())
		}
		return nil
	}
	if patch.Tiered != nil && *patch.Tiered {
		// An invalid change is reported before any fault of the store.
		l, err := s.Store.Log(ctx, n)
		if err == nil {
			err = change(&l)
		}
		if err == nil {
			err = s.AdmitTiered(ctx, n)
		}
		if err != nil {
			return control.Log{}, Coded(err)
		}
	}
	l, err := update(ctx, n, version, change)
	return l, Coded(err)
}

// skipPast makes every shard of l continue after a version of another log. That log may have used higher versions
// than its copy shows, so the skip also passes the clock, as a restore's does.
func skipPast(l *control.Log, version uint64, now time.Time) error {
	switch {
	case l.Keep != control.KeepNewest || !offsets.MaySkip(l):
		return code.New(code.BadRequest, "skip_past needs a log that keeps %q, and is not being imported", control.KeepNewest)
	case version >= offsets.Limit:
		return code.New(code.BadRequest, "skip_past %d is not below %d", version, uint64(offsets.Limit))
	case l.SkipTo <= version: // otherwise this request was repeated, and a second skip would add nothing
		l.SkipTo = offsets.After(version, now)
	}
	return nil
}

// AdmitTiered returns why the log with a name cannot become tiered. It returns nil if the log is tiered
// already, so that programs can repeat their requests while the store is down.
func (s *Service) AdmitTiered(ctx context.Context, n catalog.Name) error {
	if l, err := s.Store.Log(ctx, n); err == nil && l.Tiered {
		return nil
	}
	if s.CheckTier == nil {
		return code.New(code.Unsupported, "tier %s: this control plane knows no store", n)
	}
	return Coded(s.CheckTier(ctx))
}

// Delete deletes a log; version as in Update.
func (s *Service) Delete(ctx context.Context, preset string, n catalog.Name, version uint64) error {
	return Coded(s.Store.Delete(ctx, n, version, is(preset)))
}

// is rejects a log of another preset. Naming the preset is safe, because the caller may manage the
// name.
func is(preset string) func(*control.Log) error {
	return func(l *control.Log) error {
		if l.Preset == preset {
			return nil
		}
		return code.New(code.NotFound, "%s is a %s, not a %s", l.FullName(), l.Preset, preset)
	}
}

// InvalidError is a rejected request with all of its problems.
type InvalidError struct {
	What     string
	Problems []control.Problem
	coded    *code.Error
}

func refuse(c code.Code, what string, problems []control.Problem) *InvalidError {
	lines := make([]string, len(problems))
	for i, p := range problems {
		lines[i] = p.String()
	}
	return &InvalidError{What: what, Problems: problems, coded: code.New(c, "%s: %s", what, strings.Join(lines, "; "))}
}

// Error lists all problems in one line.
func (e *InvalidError) Error() string { return e.coded.Error() }

// Unwrap is the error with its code.
func (e *InvalidError) Unwrap() error { return e.coded }

// Coded wraps a catalog error with the code that callers of the control plane see.
func Coded(err error) error {
	var coded *code.Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &coded):
		return err
	case errors.Is(err, catalog.ErrNotFound):
		return code.New(code.NotFound, "%w", err)
	case errors.Is(err, catalog.ErrExists):
		return code.New(code.AlreadyExists, "%w", err)
	case errors.Is(err, catalog.ErrVersion), errors.Is(err, catalog.ErrForeign):
		return code.New(code.Conflict, "%w", err)
	case errors.Is(err, catalog.ErrUnavailable):
		return code.New(code.Unavailable, "%w", err)
	case errors.Is(err, catalog.ErrClosed):
		return code.New(code.ShuttingDown, "%w", err)
	case errors.Is(err, catalog.ErrUncertain):
		return code.New(code.OutcomeUnknown, "%w", err)
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return code.New(code.StorageFull, "%w", err)
	}
	return code.From(err)
}

// ConfigProblems checks a request's kafka_configs, which may be nil. Only the Kafka listener knows all configs,
// but a mistake in these would silently leave out a protection.
func ConfigProblems(configs *string) []control.Problem {
	if configs == nil {
		return nil
	}
	for name, value := range control.KafkaConfigsOf(*configs) {
		if name == control.KafkaImportSource {
			return []control.Problem{{Path: "kafka_configs", Message: name + " would have no effect here: set import_source"}}
		}
		if name == control.KafkaAwaitOpen && !strings.EqualFold(value, "true") && !strings.EqualFold(value, "false") {
			return []control.Problem{{Path: "kafka_configs", Message: fmt.Sprintf("%s=%.40q: want true or false", name, value)}}
		}
	}
	return nil
}

// CreateKafkaGroups creates [control.KafkaGroupsLog], unless it exists.
func (s *Service) CreateKafkaGroups(ctx context.Context) error {
	return s.createSystemCache(ctx, control.KafkaGroupsLog, control.KafkaGroupsShards)
}

// CreateSchemas creates [control.SchemasLog], unless it exists.
func (s *Service) CreateSchemas(ctx context.Context) error {
	return s.createSystemCache(ctx, control.SchemasLog, 1)
}

func (s *Service) createSystemCache(ctx context.Context, name string, shards int) (err error) {
	l := control.Log{
		ID: batch.NewLogID(), Preset: control.PresetCache, Shards: shards,
		MinAck: control.AckQuorum, CreatedAt: s.Wall().UTC(),
	}
	if l.Tenant, l.Namespace, l.Name, err = control.SplitName(name, "", ""); err != nil {
		return err
	}
	if s.Brokers != nil {
		brokers, err := s.Brokers(ctx)
		if err != nil {
			return Coded(err)
		}
		if brokers >= control.DefaultReplicas {
			l.Replicas = control.DefaultReplicas
		}
	}
	l.SetDefaults()
	if _, err = s.Store.Create(ctx, l, s.Leader); errors.Is(err, catalog.ErrExists) {
		return nil
	}
	return Coded(err)
}
