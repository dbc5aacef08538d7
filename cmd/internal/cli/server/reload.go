// SPDX-License-Identifier: Apache-2.0

package server

import (
	"log/slog"
	"os"
	"sync/atomic"

	"margay.dev/cmd/internal/config"
	"margay.dev/node"
)

// serving is a running node: its initial configuration and the parts that can be reloaded.
type serving struct {
	log     *slog.Logger
	level   slog.LevelVar
	started *config.Result
	load    func() (*config.Result, error)
	ready   atomic.Pointer[node.Info]
}

func newServing(a *app, r *config.Result, load func() (*config.Result, error)) *serving {
	s := &serving{started: r, load: load}
	s.level.Set(slog.Level(r.Config.Log.Level))
	options := &slog.HandlerOptions{Level: &s.level}
	var handler slog.Handler = slog.NewTextHandler(a.Streams.Err, options)
	if r.Config.Log.Format == "json" {
		handler = slog.NewJSONHandler(a.Streams.Err, options)
	}
	s.log = slog.New(handler)
	return s
}

// hangups returns the signals that request a reload.
func (a *app) hangups() (<-chan os.Signal, func()) {
	if a.process.Hangups == nil {
		return nil, func() {}
	}
	return a.process.Hangups()
}

// reload rereads the configuration and certificates. Invalid input changes nothing, so a typo
// cannot harm a running node. The log level returns to the configured one, even if it was changed
// at run time.
func (s *serving) reload() {
	s.reloadConfiguration()
	info := s.ready.Load()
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
	changes := config.Changes(s.started, r)
	restart := 0
	for _, c := range changes {
		if !c.Live {
			restart++
			s.log.Warn("reload: a setting takes effect at the next start", "key", c.Path, "in_effect", c.Old, "configured", c.New)
		}
	}
	s.log.Info("reload: the configuration was read", "log_level", r.Config.Log.Level.String(), "need_restart", restart)
}
