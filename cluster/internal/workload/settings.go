// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"margay.dev/cluster/internal/history"
	"margay.dev/wire/control"
)

// Settings changes a stream's size limit over REST, each time on the condition that the stream still has
// the version that was read. It must be the only client that changes that limit.
type Settings struct {
	*clients
	streams control.Logs
	limit   register
}

// register is a versioned value as its only writer knows it.
type register struct {
	version uint64 // zero until the first acknowledged change
	value   int64
	inDoubt []int64 // values of the changes of this version whose outcome is unknown
}

// observe checks and notes the result of a read.
func (r *register) observe(version uint64, value int64) error {
	if r.version == 0 || version < r.version { // an instance without its store serves an old catalog
		return nil
	}
	explained := value == r.value || (version > r.version && slices.Contains(r.inDoubt, value))
	if !explained {
		return fmt.Errorf("version %d has the value %d, but version %d had %d, and only %v were in doubt",
			version, value, r.version, r.value, r.inDoubt)
	}
	if version > r.version {
		*r = register{version: version, value: value}
	}
	return nil
}

// StartSettings starts the client. It does not use cfg.Connect.
func StartSettings(cfg Config, rest *control.Client) *Settings {
	s := &Settings{clients: newClients(cfg), streams: rest.Logs(control.PresetStream)}
	rng := s.newRand()
	s.repeat(func() { s.change(rng) })
	return s
}

func (s *Settings) change(rng *rand.Rand) {
	const tenant, namespace = control.DefaultTenant, control.DefaultNamespace
	began := s.starting()
	log, err := s.streams.Get(s.ctx, tenant, namespace, s.Log)
	if err != nil {
		s.ended(began, err)
		return
	}
	if err := s.limit.observe(log.Version, log.MaxBytes); err != nil {
		s.violate("a refused or outdated change of max_bytes took effect: %w", err)
	}
	value := 1<<30 + rng.Int64N(1<<32)
	log, err = s.streams.Update(s.ctx, tenant, namespace, s.Log, max(log.Version, s.limit.version), control.LogPatch{MaxBytes: &value})
	switch s.ended(began, err) {
	case history.Acked:
		s.limit = register{version: log.Version, value: value}
	case history.Unknown:
		s.limit.inDoubt = append(s.limit.inDoubt, value)
	default: // refused, so no read may return the value
	}
}

// Verify waits for a further read and change, stops the client, and returns its violations.
func (s *Settings) Verify(ctx context.Context) error {
	err := s.Progress(ctx, 2) // the first may be in flight
	s.Close()
	if err != nil {
		return err
	}
	return errors.Join(s.violations...)
}
