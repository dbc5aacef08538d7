// SPDX-License-Identifier: Apache-2.0

// Package command holds the pieces from which every family of commands is built: the view of the
// process, the global flags, flag types, and helpers for the tree of commands. It neither prints
// nor connects.
package command

import (
	"cmp"
	"errors"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"margay.dev/cmd/internal/output"
	"margay.dev/wire/code"
)

// Process is a command's view of its process.
type Process struct {
	Args    []string // without the program's name
	Getenv  func(string) string
	Environ func() []string // all of the environment, as os.Environ; nil: none
	Version string          // empty: not a release build
	Commit  string          // empty: the revision that Go recorded, if any
	// Executable is the path of this binary, for the demo's child process and for printed commands.
	Executable string
	Streams    output.Streams
	// Hangups starts delivering reload signals while a node runs. If nil, there are none.
	Hangups func() (signals <-chan os.Signal, stop func())
	// Signals starts delivering the signals that a wrapper passes on to its child. They then no longer end or
	// stop the process. If nil, there are none.
	Signals func() (signals <-chan os.Signal, stop func())
	// Keeper is the program below which a user's commands run; see package keeper. It may be empty.
	Keeper string
	// SurviveClosedPipes makes a write to a closed standard output or error fail, instead of killing the process.
	// It may be nil.
	SurviveClosedPipes func()
}

// Globals are the flags that every command has.
type Globals struct {
	Output  output.Format
	Context string
	Address string
	Token   string
	Ca      string
	Timeout time.Duration
}

// MaxProfile is the longest profile, in seconds. A node must respond within five minutes.
const MaxProfile = 240

// Message returns an error's text without the code and remedy, which reports show separately.
func Message(err error) string {
	if e, ok := errors.AsType[*code.Error](err); ok && e.Message != "" {
		return e.Message
	}
	return err.Error()
}

// BuildVersion identifies this binary, as far as the build recorded it.
type BuildVersion struct {
	Version  string `json:"version"`
	Commit   string `json:"commit,omitempty"`
	Modified bool   `json:"modified,omitempty"` // built from a tree with changes
	Go       string `json:"go"`
	Platform string `json:"platform"`
	// TimeZones is the release of the IANA database that schedules use. Only `margay version` sets it.
	TimeZones string `json:"time_zones,omitempty"`
}

// Build describes this binary.
func (p *Process) Build() BuildVersion {
	v := BuildVersion{Version: p.Version, Commit: p.Commit, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	if v.Version == "" {
		v.Version = "0.0.0-dev"
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return v
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			v.Commit = cmp.Or(v.Commit, s.Value)
		case "vcs.modified":
			v.Modified = s.Value == "true"
		}
	}
	return v
}

// Environment returns all of the environment, or nil if the process has none.
func (p *Process) Environment() []string {
	if p.Environ == nil {
		return nil
	}
	return p.Environ()
}

// Self is how a user can call this binary again: by its bare name when that finds this very file, by its
// path otherwise (`go run` and fresh builds are not on the PATH).
func (p *Process) Self() string {
	path := p.Executable
	if path == "" {
		return "margay"
	}
	if found, err := exec.LookPath("margay"); err == nil && sameFile(found, path) {
		return "margay"
	}
	return QuoteForShell(path)
}

func sameFile(a, b string) bool {
	one, err := os.Stat(a)
	if err != nil {
		return false
	}
	other, err := os.Stat(b)
	return err == nil && os.SameFile(one, other)
}

// QuoteForShell makes a pasted path one word.
func QuoteForShell(s string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-./,:@%+="
	if strings.Trim(s, plain) == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
