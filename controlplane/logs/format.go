// SPDX-License-Identifier: Apache-2.0

package logs

import (
	"context"
	"errors"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file raises the format version for [control.KafkaAwaitOpen], which earlier releases would ignore and
// drop. The rise is permanent, so an invalid request must not cause it.

func (s *Service) raiseForCreate(ctx context.Context, want *control.Log) error {
	if !want.AwaitsOpenTransactions() {
		return nil
	}
	if _, err := s.Store.Log(ctx, catalog.NameOf(want)); !errors.Is(err, catalog.ErrNotFound) {
		return err // nil if the name is taken, in which case nothing is created
	}
	return s.raiseFormat(ctx)
}

func (s *Service) raiseForUpdate(ctx context.Context, n catalog.Name, version uint64, change func(*control.Log) error) error {
	l, err := s.Store.Log(ctx, n)
	if err != nil || version != 0 && version < l.Version { // the update itself reports the conflict
		return err
	}
	if err := change(&l); err != nil || !l.AwaitsOpenTransactions() {
		return err
	}
	return s.raiseFormat(ctx)
}

func (s *Service) raiseFormat(ctx context.Context) error {
	if s.NeedFormat == nil {
		return code.New(code.Unsupported, "set %s: this control plane cannot raise the format version", control.KafkaAwaitOpen)
	}
	return s.NeedFormat(ctx, control.FormatAwaitOpen, "the topic config "+control.KafkaAwaitOpen)
}
