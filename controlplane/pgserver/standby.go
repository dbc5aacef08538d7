// SPDX-License-Identifier: Apache-2.0

package pgserver

import (
	"context"
	"errors"
	"fmt"
	"os"
)

// CreateStandby starts a synchronous streaming standby of the running server. Call [Server.Remove]
// to delete it.
func (s *Server) CreateStandby(ctx context.Context) (*Server, error) {
	standby, err := create(ctx, s.Password, func(*Server, context.Context) error { return nil })
	if err != nil {
		return nil, err
	}
	if err := standby.Follow(ctx, s); err != nil {
		return nil, errors.Join(err, standby.Remove(context.WithoutCancel(ctx)))
	}
	return standby, nil
}

// Follow replaces the server's data with a copy of primary's, and starts the server as its
// synchronous standby. From then on, primary's commits wait for the standby. One of the
// two servers must come from the other's [Server.CreateStandby].
func (s *Server) Follow(ctx context.Context, primary *Server) error {
	if err := s.Kill(ctx); err != nil {
		return err
	}
	if err := os.RemoveAll(s.data()); err != nil {
		return err
	}
	// The retained log lets a standby catch up after it was stopped.
	if err := primary.configure(ctx, "wal_keep_size = '64MB'"); err != nil {
		return err
	}
	_, err := primary.run(ctx, nil, "pg_basebackup", "-D", s.data(), "--write-recovery-conf", "--checkpoint=fast", "--no-sync")
	if err != nil {
		return err
	}
	if err := s.Start(ctx); err != nil {
		return err
	}
	if err := primary.configure(ctx, "synchronous_standby_names = '*'"); err != nil {
		return err
	}
	// The query divides by zero until the standby is synchronous.
	const synchronous = "SELECT 1 / count(*) FROM pg_stat_replication WHERE sync_state = 'sync'"
	if err := poll(ctx, func(ctx context.Context) bool { return Exec(ctx, primary.URL(), synchronous) == nil }); err != nil {
		return fmt.Errorf("wait for the standby to catch up: %w", err)
	}
	return nil
}

// Promote makes a running standby a primary without a standby. It does not stop the old primary.
func (s *Server) Promote(ctx context.Context) error {
	if err := s.configure(ctx, "synchronous_standby_names = ''"); err != nil {
		return err
	}
	_, err := s.run(ctx, nil, "pg_ctl", "promote", "-D", s.data())
	return err
}

// FailoverURL returns a connection string that selects whichever of the two servers is the primary.
func (s *Server) FailoverURL(standby *Server) string {
	return fmt.Sprintf("postgres://margay:%s@127.0.0.1:%d,127.0.0.1:%d/postgres?sslmode=disable&target_session_attrs=read-write",
		s.Password, s.Port, standby.Port)
}

func (s *Server) configure(ctx context.Context, setting string) error {
	return Exec(ctx, s.URL(), "ALTER SYSTEM SET "+setting, "SELECT pg_reload_conf()")
}
