// SPDX-License-Identifier: Apache-2.0

package process

import (
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"margay.dev/internal/child"
)

// execution is a node's process from one start to its exit.
type execution struct {
	*child.Process
	stderr   log
	expected bool // the test knows of the end, or asked for it
}

func spawn(argv, env []string, all *log) (r *execution, err error) {
	cmd := exec.Command(argv[0], argv[1:]...) //nolint:noctx // ended by signals, at the latest in the cleanup
	r = &execution{}
	cmd.Env = env
	cmd.Stderr = io.MultiWriter(&r.stderr, all) // a pipe, so that a limit on file sizes does not silence the node
	r.Process, err = child.Start(cmd)
	return r, err
}

func (r *execution) signal(s syscall.Signal) {
	if err := r.Signal(s); err != nil {
		panic(fmt.Sprintf("signal our own child: %v", err)) // signalling a child process cannot be denied
	}
}

// exit describes a run that has ended.
func (r *execution) exit() Exit {
	e := Exit{Code: r.Wait().ExitCode(), Stderr: r.stderr.String()}
	if status, ok := r.Wait().Sys().(syscall.WaitStatus); ok && status.Signaled() {
		e.Signal = status.Signal()
	}
	return e
}

// environment keeps a node and its commands away from the user's configuration and data.
func (p *Process) environment() []string {
	env := child.Environ("HOME="+p.home, "XDG_CONFIG_HOME="+filepath.Join(p.home, "config"),
		"XDG_DATA_HOME="+filepath.Join(p.home, "share"), "GOTRACEBACK=all")
	return append(env, p.cfg.Env...)
}

// log collects a process's output.
type log struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
