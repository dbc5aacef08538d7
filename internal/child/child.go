// SPDX-License-Identifier: Apache-2.0

// Package child starts and ends the processes of tests, benchmarks, demos and local clusters.
//
// On Unix a child has its own process group, so Ctrl-C reaches only the parent, which can then end
// its children in order. On Linux the kernel kills a child whose parent dies.
package child

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Process is one run of a command. Its methods are safe for concurrent use.
type Process struct {
	cmd    *exec.Cmd
	stdout announcement
	exited chan struct{}
}

// Start starts cmd and takes over waiting for it. If cmd.Stdout is nil, the process is a server: it
// is ready once it prints a line with a JSON object.
func Start(cmd *exec.Cmd) (*Process, error) {
	p := &Process{cmd: cmd, stdout: announcement{ready: make(chan struct{})}, exited: make(chan struct{})}
	if cmd.Stdout == nil {
		cmd.Stdout = &p.stdout
	}
	cmd.SysProcAttr, cmd.WaitDelay = attributes(), cmp.Or(cmd.WaitDelay, 5*time.Second)
	started := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // the parent-death signal is tied to the starting thread
		defer runtime.UnlockOSThread()
		defer close(p.exited)
		started <- cmd.Start()
		_ = cmd.Wait() // the result is in cmd.ProcessState
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("run %s: %w", cmd.Path, err)
	}
	return p, nil
}

// announcement keeps the first line that is a JSON object, and discards all other output.
type announcement struct {
	partial, line []byte
	ready         chan struct{}
}

func (a *announcement) Write(p []byte) (int, error) {
	for part := range bytes.Lines(p) {
		if a.line != nil {
			break
		}
		if a.partial = append(a.partial, part...); part[len(part)-1] != '\n' {
			break
		}
		if a.partial[0] == '{' && json.Valid(a.partial) {
			a.line = a.partial
			close(a.ready)
		}
		a.partial = nil
	}
	return len(p), nil
}

// Ready is closed once a server is ready.
func (p *Process) Ready() <-chan struct{} { return p.stdout.ready }

// WaitReady waits until a server is ready, and decodes the object that it printed into v. It fails
// if the process exits or ctx ends first.
func (p *Process) WaitReady(ctx context.Context, v any) error {
	select {
	case <-p.Ready():
		return json.Unmarshal(p.stdout.line, v)
	case <-p.exited:
		return fmt.Errorf("it ended with %v", p.Wait())
	case <-ctx.Done():
		return fmt.Errorf("it is not ready: %w", ctx.Err())
	}
}

// Exited is closed once the process has ended and its output has been copied.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Alive reports whether [Process.Exited] is still open.
func (p *Process) Alive() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// Wait waits for the process to end and returns how it did.
func (p *Process) Wait() *os.ProcessState {
	<-p.exited
	return p.cmd.ProcessState
}

// PID returns the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Signal sends a signal to the process. If it has ended, Signal does nothing.
func (p *Process) Signal(s os.Signal) error {
	if err := p.cmd.Process.Signal(s); !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// Kill kills the process and waits until it is gone. It fails if the process had already ended.
func (p *Process) Kill() error {
	defer p.Wait()
	return p.cmd.Process.Kill()
}

// Terminate sends SIGTERM to the process and its group, and SIGKILL after grace. It returns how the
// process ended.
func (p *Process) Terminate(grace time.Duration) *os.ProcessState {
	p.signalGroup(syscall.SIGTERM)
	defer time.AfterFunc(grace, func() { p.signalGroup(syscall.SIGKILL) }).Stop()
	return p.Wait()
}

// Environ returns this process's environment without the user's MARGAY_ settings, followed by
// overrides in the form KEY=VALUE.
func Environ(overrides ...string) []string {
	isSetting := func(kv string) bool { return strings.HasPrefix(kv, "MARGAY_") }
	return append(slices.DeleteFunc(os.Environ(), isSetting), overrides...)
}

// Self returns a path to the running executable that stays valid if its file is deleted or
// replaced. If the system has none, Self returns path.
func Self(path string) string {
	self := fmt.Sprintf("/proc/%d/exe", os.Getpid())
	if _, err := os.Stat(self); err != nil {
		return path
	}
	return self
}

// AwaitStopped waits up to 30 seconds for SIGSTOP to take effect. The threads of a process keep
// running until one of them has handled the signal. Without /proc, it returns at once.
func AwaitStopped(pid int) {
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(time.Millisecond) {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // the pattern is valid
		if !slices.ContainsFunc(threads, canRun) {
			return
		}
	}
}

func canRun(statFile string) bool {
	stat, _ := os.ReadFile(statFile) // empty if the thread has exited
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	return len(fields) > 0 && !bytes.ContainsAny(fields[0], "TtZX")
}
