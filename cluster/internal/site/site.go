// SPDX-License-Identifier: Apache-2.0

// Package site runs `margay standby` as its operator would, promotes it, and compares the result with
// the primary. Process tests and chaos runs share it.
package site

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"margay.dev/internal/child"
	"margay.dev/wire/wait"
)

// Standby is a standby over all of its runs. It is not safe for concurrent use.
type Standby struct {
	Binary   string
	Dir      string // its key and log are stored next to it; the last element names the key
	Operator string // context file of the primary's operator
	// Place, if set, is told of each run's process until release is called.
	Place func(pid int) (release func(), err error)

	process *child.Process // nil while it is meant to be down
	release func()
}

// Report is the output of a promotion.
type Report struct {
	Planned, Repeated bool
	Shards            []Shard
	Offsets           []struct{ From, To int64 } `json:"moved_offsets"`
	Transactions      []struct {
		First, Last        uint64
		Completed, Missing []string
		Unrecorded         bool
	} `json:"partial_transactions"`
}

// Shard is the reported end of a shard.
type Shard struct {
	Log        string
	Shard      uint32
	NextOffset uint64    `json:"next_offset"`
	AsOf       time.Time `json:"as_of"`
}

func (s *Standby) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, s.Binary, append(args, "--output", "json")...)
	cmd.Env = child.Environ("XDG_CONFIG_HOME="+s.Dir+".config", "MARGAY_TIMEOUT=30s")
	return cmd
}

// call runs a command and decodes its output.
func (s *Standby) call(ctx context.Context, result any, args ...string) error {
	var stderr bytes.Buffer
	cmd := s.command(ctx, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("margay %q: %w: %s%s", args, err, out, &stderr)
	}
	return json.Unmarshal(out, result)
}

// spawn starts a process that outlives ctx.
func (s *Standby) spawn(ctx context.Context, args ...string) (*child.Process, error) {
	log, err := os.OpenFile(s.Dir+".log", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close() //nolint:errcheck // the child has its own descriptor
	cmd := s.command(context.WithoutCancel(ctx), args...)
	cmd.Stderr = log
	return child.Start(cmd)
}

func (s *Standby) withLog(err error) error {
	log, _ := os.ReadFile(s.Dir + ".log") // only adds detail
	return fmt.Errorf("%w; the second site's log ends with:\n%s", err, log[max(0, len(log)-2000):])
}

// Start starts the standby with a key that can only read. It does nothing if the standby has been started
// and not killed, so a crash stays visible.
func (s *Standby) Start(ctx context.Context) (err error) {
	if s.process != nil {
		return nil
	}
	key := s.Dir + ".yaml"
	if _, absent := os.Stat(key); absent != nil {
		err := s.call(ctx, new(any), "key", "create", filepath.Base(s.Dir), "--grant", "backup", "--context-out", key, "--context", s.Operator)
		if err != nil {
			return err
		}
	}
	s.process, err = s.spawn(ctx, "standby", "--context", key, "--data", s.Dir)
	if err == nil && s.Place != nil {
		s.release, err = s.Place(s.process.PID())
	}
	return err
}

// Kill ends the standby as a crash does.
func (s *Standby) Kill() {
	if s.process != nil {
		_ = s.process.Kill() // [Standby.Crash] reports an earlier end
	}
	if s.release != nil {
		s.release()
	}
	s.process, s.release = nil, nil
}

// Stop ends a running standby with SIGTERM, and fails unless it exits cleanly.
func (s *Standby) Stop() error {
	defer s.Kill()
	if err := s.process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	if state := s.process.Wait(); !state.Success() {
		return s.withLog(fmt.Errorf("the standby has ended with %v", state))
	}
	return nil
}

// Crash returns an error if the standby has exited by itself.
func (s *Standby) Crash() error {
	if s.process != nil && !s.process.Alive() {
		return s.withLog(errors.New("the standby has exited"))
	}
	return nil
}

// CatchUp waits until the standby claims to have every write from before the call.
func (s *Standby) CatchUp(ctx context.Context) error {
	began := time.Now()
	for {
		var status struct {
			AsOf time.Time `json:"as_of"`
		}
		err := s.call(ctx, &status, "standby", "status", "--data", s.Dir)
		if crash := s.Crash(); crash != nil || status.AsOf.After(began) {
			return crash
		}
		if !wait.Sleep(ctx, 200*time.Millisecond) {
			return s.withLog(errors.Join(errors.New("the standby does not catch up"), err))
		}
	}
}

// Promote runs `margay standby promote` with further flags.
func (s *Standby) Promote(ctx context.Context, flags ...string) (r Report, err error) {
	err = s.call(ctx, &r, append([]string{"standby", "promote", "--data", s.Dir}, flags...)...)
	return r, err
}

// Switch kills the standby, and promotes it in a planned switch.
func (s *Standby) Switch(ctx context.Context) (Report, error) {
	s.Kill()
	return s.Promote(ctx, "--planned", "--context", s.Operator, "--new-site", filepath.Base(s.Dir))
}

// Serve runs a node on a promoted directory and free ports, while use runs with its context file.
func (s *Standby) Serve(ctx context.Context, dir string, use func(contextFile string) error) error {
	node, err := s.spawn(ctx, "serve", "--data", dir, "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer node.Kill() //nolint:errcheck // use notices an earlier end
	if err := node.WaitReady(ctx, new(any)); err != nil {
		return s.withLog(fmt.Errorf("serve %s: %w", dir, err))
	}
	return use(filepath.Join(dir, "context.yaml"))
}
