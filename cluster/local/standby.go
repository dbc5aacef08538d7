// SPDX-License-Identifier: Apache-2.0

package local

import (
	"context"
	"errors"
	"fmt"
)

// Standby is the name of the Postgres standby's process.
const Standby = "standby"

// standby is the synchronous standby as a target of faults. Its lock comes before the primary's.
type standby struct {
	database
	primary *database
	// diverged is set if the data is not a copy of the primary's. Such a server must not run: as a
	// former primary, it would accept writes.
	diverged bool
}

func (s *standby) start(ctx context.Context) error {
	s.mu.Lock()
	if !s.diverged || s.frozen {
		s.mu.Unlock()
		return s.database.start(ctx)
	}
	defer s.mu.Unlock()
	err := s.server.Follow(ctx, s.primary.current())
	s.diverged = err != nil
	return err
}

func (s *standby) wipe(ctx context.Context) error {
	s.mu.Lock()
	s.diverged = true // the next start replaces the data
	s.mu.Unlock()
	return s.kill(ctx)
}

func (s *standby) setFrozen(frozen bool) error {
	s.mu.Lock()
	fence := s.diverged && s.frozen && !frozen
	s.mu.Unlock()
	if fence {
		return s.kill(context.Background())
	}
	return s.database.setFrozen(frozen)
}

// FailOver promotes the standby. The two servers exchange their names, so [Postgres] is always the
// primary. The old primary is killed at once or, if it is frozen, when it is resumed. Starting it
// then rebuilds it as the standby.
func (c *Cluster) FailOver(ctx context.Context) error {
	s, p := c.standby, c.database
	if s == nil {
		return fmt.Errorf("fail over: %w %q: start the cluster with a standby", ErrNoProcess, Standby)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.diverged || s.frozen || s.server.PID() == 0 {
		return errors.New("fail over: the standby is not running; resume and start it first")
	}
	if !p.frozen {
		if err := p.server.Kill(ctx); err != nil {
			return fmt.Errorf("fail over: %w", err)
		}
	}
	if err := s.server.Promote(ctx); err != nil {
		return fmt.Errorf("fail over: %w", err)
	}
	s.server, p.server = p.server, s.server
	s.frozen, p.frozen, s.diverged = p.frozen, false, true
	return nil
}
