// SPDX-License-Identifier: Apache-2.0

package server

import (
	"log/slog"
	"os"
	"sync"

	"margay.dev/cmd/internal/config"
	"margay.dev/node"
)

// serving is a running node: its initial configuration and the parts that can be reloaded.
type serving struct {
	log     *slog.Logger
	level   slog.LevelVar
	started *config.Result
	load    func() (*config.Result, error)

	mu       sync.Mutex
	ready    *node.Info // nil until the node is ready
	copyRate int64      // cluster.copy_rate, as last loaded
}

func newServing(a *app, r *config.Result, load func() (*config.Result, error)) *serving {
	s := &serving{started: r, load: load, copyRate: int64(r.Config.Cluster.CopyRate)}
	s.level.Set(slog.Level(r.Config.Log.Level))
	options := &slog.HandlerOptions{Level: &s.level}
	var handler slog.Handler = slog.NewTextHandler(a.Streams.Err, options)
	if r.Config.Log.Format == "json" {
		handler = slog.NewJSONHandler(a.Streams.Err, options)
	}
	s.log = slog.New(handler)
	return s
}

// setReady records that the node is ready, at its start or in a new role.
func (s *serving) setReady(info node.Info) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ready = &info
	info.SetCopyRate(s.copyRate) // each role begins with the configuration of the start
}

func (s *serving) info() *node.Info {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ready
}

func (s *serving) setCopyRate(bytesPerSecond int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.copyRate = bytesPerSecond
	if s.ready != nil {
		s.ready.SetCopyRate(bytesPerSecond)
	}
}

// hangups returns the signals that request a reload.
func (a *app) hangups() (<-chan os.Signal, func()) {
	if a.Process.Hangups == nil {
		return nil, func() {}
	}
	return a.Process.Hangups()
}

// reload rereads the configuration and certificates. Invalid input changes nothing, so a typo
// cannot harm a running node. The log level returns to the configured one, even if it was changed
// at run time.
func (s *serving) reload() {
	s.reloadConfiguration()
	info := s.info()
	if info == nil {
		return // it is starting, and has just read them
	}
	renewed, err := info.ReloadCertificates()
	switch {
	case err != nil:
		s.log.Error("reload: invalid certificate on disk; keeping the current one", "error", err)
	case renewed:
		s.log.Info("reload: using the new certificate for new connections")
	default:
		s.log.Info("reload: the certificate is unchanged")
	}
}

func (s *serving) reloadConfiguration() {
	r, err := s.load()
	if err != nil {
		s.log.Error("reload: invalid configuration; keeping the current settings", "error", err)
		return
	}
	s.level.Set(slog.Level(r.Config.Log.Level))
	s.setCopyRate(int64(r.Config.Cluster.CopyRate))
	changes := config.Changes(s.started, r)
	restart := 0
	for _, c := range changes {
		if !c.Live {
			restart++
			s.log.Warn("reload: a setting takes effect at the next start", "key", c.Path, "in_effect", c.Old, "configured", c.New)
		}
	}
	s.log.Info("reload: the configuration was read", "log_level", r.Config.Log.Level.String(),
		"copy_rate", r.Config.Cluster.CopyRate.String(), "need_restart", restart)
}
