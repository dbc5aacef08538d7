// SPDX-License-Identifier: Apache-2.0

// Package pgserver runs a throwaway PostgreSQL server from installed binaries, for tests and
// local clusters. The server listens on the loopback interface only. It runs without fsync, so it
// survives being killed but not a power loss.
//
// This package is not an API: it changes freely between releases.
package pgserver

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"margay.dev/internal/ports"
	"margay.dev/wire/wait"
)

// ErrNotInstalled is returned if the PostgreSQL binaries cannot be found.
var ErrNotInstalled = errors.New("PostgreSQL is not on PATH or in /usr/lib/postgresql: install the postgresql package")

// patience bounds every wait for the server.
const patience = time.Minute

// Server is a throwaway server. Its state is on disk, so another process can control it through a
// copy of the struct.
type Server struct {
	// Fsync makes commits durable from the next start on, for benchmarks.
	Fsync bool

	Dir      string
	Port     int
	Password string
	// Detached lets the server outlive the process that starts it.
	Detached bool
}

// BinDir returns the directory of the PostgreSQL binaries, or [ErrNotInstalled].
func BinDir() (string, error) {
	if path, err := exec.LookPath("postgres"); err == nil {
		if path, err = filepath.EvalSymlinks(path); err == nil {
			return filepath.Dir(path), nil
		}
	}
	found, _ := filepath.Glob("/usr/lib/postgresql/[1-9][0-9]/bin/postgres") // the pattern is valid
	if len(found) == 0 {
		return "", ErrNotInstalled
	}
	return filepath.Dir(found[len(found)-1]), nil
}

// Create initializes a server in a new temporary directory and picks a free port. It does not start
// the server. Call [Server.Remove] to delete it.
func Create(ctx context.Context) (*Server, error) {
	return create(ctx, rand.Text(), (*Server).init)
}

func create(ctx context.Context, password string, fill func(*Server, context.Context) error) (*Server, error) {
	dir, err := os.MkdirTemp("", "margay-pg-")
	if err != nil {
		return nil, err
	}
	s := &Server{Dir: dir, Password: password}
	if err := errors.Join(chown(dir), fill(s, ctx)); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	if s.Port, err = freePort(); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return s, nil
}

func freePort() (int, error) {
	free, err := ports.Free(1)
	if err != nil {
		return 0, err
	}
	return free[0], nil
}

func (s *Server) data() string { return filepath.Join(s.Dir, "data") }

func (s *Server) init(ctx context.Context) error {
	password := filepath.Join(s.Dir, "password")
	if err := errors.Join(os.WriteFile(password, []byte(s.Password), 0o600), chown(password)); err != nil {
		return err
	}
	_, err := s.run(ctx, nil, "initdb", "-D", s.data(), "-U", "margay", "-A", "scram-sha-256",
		"--pwfile", password, "-E", "UTF8", "--no-locale", "--no-sync")
	return err
}

// URL returns the connection string.
func (s *Server) URL() string {
	return fmt.Sprintf("postgres://margay:%s@127.0.0.1:%d/postgres?sslmode=disable", s.Password, s.Port)
}

// PID returns the id of the server's main process, or 0 if it is not running.
func (s *Server) PID() int {
	b, _ := os.ReadFile(filepath.Join(s.data(), "postmaster.pid")) // missing if the server is stopped
	line, _, _ := strings.Cut(string(b), "\n")
	if pid, err := strconv.Atoi(line); err == nil && pid > 0 && alive(pid) {
		return pid
	}
	return 0
}

// Start starts the server unless it is running, and waits until it accepts queries.
func (s *Server) Start(ctx context.Context) error {
	if s.PID() != 0 {
		return nil
	}
	cmd, err := s.command(context.WithoutCancel(ctx), "postgres", "-D", s.data(), "-p", strconv.Itoa(s.Port),
		"-h", "127.0.0.1", "-k", "", "-c", fmt.Sprint("fsync=", s.Fsync), "-c", "shared_buffers=16MB")
	if err != nil {
		return err
	}
	log, err := os.Create(filepath.Join(s.Dir, "log"))
	if err != nil {
		return err
	}
	cmd.Stdout, cmd.Stderr = log, log
	if err := errors.Join(cmd.Start(), log.Close()); err != nil {
		return fmt.Errorf("start postgres: %w", err)
	}
	ctx, exited := context.WithCancelCause(ctx)
	defer exited(nil)
	go func() { exited(cmd.Wait()) }() // ends with the server
	if err := poll(ctx, func(ctx context.Context) bool { return Exec(ctx, s.URL(), "SELECT 1") == nil }); err != nil {
		_ = cmd.Process.Kill() // it may have exited
		output, _ := os.ReadFile(log.Name())
		return fmt.Errorf("start postgres: %w\n%s", err, output)
	}
	return nil
}

// Stop shuts the server down cleanly, disconnecting its clients.
func (s *Server) Stop(ctx context.Context) error { return s.shutDown(ctx, "fast") }

// Kill ends all of the server's processes without a checkpoint. The next start runs crash recovery.
func (s *Server) Kill(ctx context.Context) error { return s.shutDown(ctx, "immediate") }

func (s *Server) shutDown(ctx context.Context, mode string) error {
	if s.PID() == 0 {
		return nil
	}
	_ = s.Resume() // if the server stays frozen, pg_ctl reports it
	_, err := s.run(ctx, nil, "pg_ctl", "stop", "-D", s.data(), "-m", mode)
	return err
}

// Freeze suspends the server's processes. Connections stay open and get no response.
func (s *Server) Freeze() error { return suspend(s.PID(), true) }

// Resume undoes [Server.Freeze].
func (s *Server) Resume() error { return suspend(s.PID(), false) }

// Wipe kills the server and replaces its data with an empty database.
func (s *Server) Wipe(ctx context.Context) error {
	if err := s.Kill(ctx); err != nil {
		return err
	}
	if err := os.RemoveAll(s.data()); err != nil {
		return err
	}
	return s.init(ctx)
}

// Remove kills the server and deletes its directory.
func (s *Server) Remove(ctx context.Context) error {
	return errors.Join(s.Kill(ctx), os.RemoveAll(s.Dir))
}

// SetReadOnly makes open and future connections read-only, or writable again.
func (s *Server) SetReadOnly(ctx context.Context, on bool) error {
	if err := s.configure(ctx, fmt.Sprint("default_transaction_read_only = ", on)); err != nil {
		return err
	}
	return poll(ctx, func(ctx context.Context) bool {
		return (Exec(ctx, s.URL(), "CREATE TEMPORARY TABLE probe ()") != nil) == on
	})
}

// Execute runs SQL statements in order, as the superuser.
func (s *Server) Execute(ctx context.Context, statements ...string) error {
	return Exec(ctx, s.URL(), statements...)
}

// Dump returns a backup made by pg_dump.
func (s *Server) Dump(ctx context.Context) ([]byte, error) {
	return s.run(ctx, nil, "pg_dump", "--clean", "--if-exists")
}

// Restore loads a backup from [Server.Dump] into the running server.
func (s *Server) Restore(ctx context.Context, dump []byte) (err error) {
	for range 5 { // dropping the tables can deadlock with a client's query
		_, err = s.run(ctx, dump, "psql", "-X", "-q", "--single-transaction", "-v", "ON_ERROR_STOP=1", "-f", "-")
		if err == nil || !strings.Contains(err.Error(), "deadlock") {
			break
		}
	}
	return err
}

func (s *Server) command(ctx context.Context, program string, args ...string) (*exec.Cmd, error) {
	bin, err := BinDir()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, filepath.Join(bin, program), args...)
	cmd.Dir, cmd.SysProcAttr = s.Dir, attributes(s.Detached)
	// The caller's PG variables are left out: they could direct a tool to another server.
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "LC_ALL=C", "PGHOST=127.0.0.1", "PGUSER=margay",
		"PGDATABASE=postgres", "PGPASSWORD=" + s.Password,
	}
	if s.Port != 0 {
		cmd.Env = append(cmd.Env, "PGPORT="+strconv.Itoa(s.Port))
	}
	return cmd, nil
}

func (s *Server) run(ctx context.Context, input []byte, program string, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	cmd, err := s.command(ctx, program, args...)
	if err != nil {
		return nil, err
	}
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", program, err, &stderr)
	}
	return out, nil
}

// Exec runs statements on one new connection to url.
func Exec(ctx context.Context, url string, statements ...string) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	for _, sql := range statements {
		if _, err = conn.Exec(ctx, sql); err != nil {
			break
		}
	}
	return errors.Join(err, conn.Close(ctx))
}

func poll(ctx context.Context, done func(context.Context) bool) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for !done(ctx) {
		if !wait.Sleep(ctx, 20*time.Millisecond) {
			return context.Cause(ctx)
		}
	}
	return nil
}
