// SPDX-License-Identifier: Apache-2.0

package registries

import (
	"context"
	"errors"
	"slices"

	"margay.dev/wire/code"
)

// earlierEncoders returns the versions of a subject other than that of s.Keys, newest first. They include the
// soft-deleted ones, whose keys are still stored.
func (s *Schemas) earlierEncoders(ctx context.Context, log, subject string) (all []*Encoder, _ error) {
	registry, err := s.registries.ForLog(log)
	if err != nil {
		return nil, err
	}
	defer registry.Close()
	versions, err := registry.Versions(ctx, subject, true)
	if err != nil {
		return nil, AboutSubject(subject, err)
	}
	for _, version := range slices.Backward(versions) {
		if version == s.Keys.version.Version {
			continue
		}
		e, err := loadEncoder(ctx, registry, subject, version, true)
		switch {
		case err == nil:
			all = append(all, e)
		case errors.Is(err, code.BadRequest), errors.Is(err, code.NotFound):
			s.term.Warn("warning: ignoring the keys of version %d: %v", version, err)
		default:
			return nil, err
		}
	}
	return all, nil
}

// Forms returns a key in each version that it fits, newest first.
func (e *Encoder) Forms(key string) (forms []string, _ error) {
	earlier, err := e.earlier()
	if err != nil {
		return nil, err
	}
	for _, version := range slices.Concat([]*Encoder{e}, earlier) {
		if form, err := version.Key([]byte(key)); err == nil && !slices.Contains(forms, string(form)) {
			forms = append(forms, string(form))
		}
	}
	if len(forms) == 0 {
		_, err = e.Key([]byte(key))
	}
	return forms, err
}
