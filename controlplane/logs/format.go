// SPDX-License-Identifier: Apache-2.0

package logs

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file raises the format version for the settings of a log that earlier releases would ignore and
// drop. The rise is permanent, so an invalid request must not cause it.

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

// NeededFormat returns the format version that a log's settings need, or 0 if a cluster reaches that by itself.
func NeededFormat(l *control.Log) control.Format {
	switch {
	case l.Importing():
		return control.FormatImport
	case l.Unmatched != "":
		return control.FormatUnmatched
	case l.AwaitsOpenTransactions():
		return control.FormatAwaitOpen
	}
	return 0
}

// RaiseForCreate raises the format version if a new log needs that, and the catalog would accept the log.
func (s *Service) RaiseForCreate(ctx context.Context, want *control.Log) error {
	if NeededFormat(want) == 0 {
		return nil
	}
	if _, err := s.Store.Log(ctx, catalog.NameOf(want)); !errors.Is(err, catalog.ErrNotFound) {
		return err // nil if the name is taken, in which case nothing is created
	}
	if s.Admit != nil {
		admitted := *want
		admitted.Unmatched, admitted.ImportSource = "", "" // the catalog refuses them until the version has risen
		if err := s.Admit(ctx, &admitted); err != nil {
			return err
		}
	}
	return s.RaiseFor(ctx, want)
}

func (s *Service) raiseForUpdate(ctx context.Context, n catalog.Name, version uint64, change func(*control.Log) error) error {
	l, err := s.Store.Log(ctx, n)
	if err != nil || version != 0 && version < l.Version { // the update itself reports the conflict
		return err
	}
	if err := change(&l); err != nil || NeededFormat(&l) == 0 {
		return err
	}
	return s.RaiseFor(ctx, &l)
}

// RaiseFor raises the format version for a log whose [NeededFormat] is not 0.
func (s *Service) RaiseFor(ctx context.Context, l *control.Log) error {
	var setting, action string
	switch {
	case l.Importing():
		setting, action = "import_source", "an import from Kafka"
	case l.Unmatched != "":
		setting, action = "unmatched", "a queue's rule for unmatched messages"
	default:
		return s.RaiseForConfig(ctx)
	}
	if s.NeedFormat == nil {
		return code.New(code.Unsupported, "set %s: this control plane cannot raise the format version", setting)
	}
	return s.NeedFormat(ctx, NeededFormat(l), action)
}

// RaiseForConfig raises the format version to the one that [control.KafkaAwaitOpen] needs.
func (s *Service) RaiseForConfig(ctx context.Context) error {
	if s.NeedFormat == nil {
		return code.New(code.Unsupported, "set %s: this control plane cannot raise the format version", control.KafkaAwaitOpen)
	}
	return s.NeedFormat(ctx, control.FormatAwaitOpen, "the topic config "+control.KafkaAwaitOpen)
}
