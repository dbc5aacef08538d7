// SPDX-License-Identifier: Apache-2.0

// Package keeper runs a user's command so that the caller can end all of its processes, and none
// outlives a caller that is killed. It serves `margay lock`, `margay work` and sweeps.
//
// The kernel can kill a child whose parent dies, but not that child's descendants, and programs such
// as timeout leave their process group. So each command runs below a keeper: a process of this binary
// that calls [Main]. The keeper reads requests from a socket, and signals the command's processes. When
// the socket closes, as it does if the caller is killed, the keeper sends them SIGTERM, soon SIGKILL, and
// exits. While the caller is stopped, it keeps them stopped too, because nobody renews their lock.
//
// A keeper has one command at a time, because it cannot tell whose orphan it has adopted. A [Pool] gives
// it another only if no process of the last one is left. A keeper that releases a process exits.
//
// On Linux the keeper adopts orphans, so it finds every descendant. On macOS it misses an orphan that
// it has not seen before, unless that is in the command's own process group. Windows has no keeper.
package keeper

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"
)

// patience bounds the wait for a keeper, which may have no permission to kill a process.
const patience = 30 * time.Second

// request is what the caller asks of a keeper. The values below these are signals to pass on.
type request byte

const (
	requestTerminate request = 128 + iota
	requestTerminateOrphans
	requestShutDown
	requestStop
	requestContinue
	requestRelease
	requestKill
	requestStart
)

// Command describes what [Start] runs.
type Command struct {
	// Keeper is the path of a program that calls [Main]. If it is empty, the command runs without a
	// keeper: a signal then kills the command's own process, and reaches no other.
	Keeper string
	// Pool, unless nil, supplies an idle keeper and gets it back. It excludes SharesTerminal.
	Pool *Pool
	// Argv is the command line. An executable text file without #! runs in /bin/sh.
	Argv []string
	// Env and the streams are as in [exec.Cmd].
	Env            []string
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// WaitDelay bounds the wait for released processes to close a stream that is no file.
	WaitDelay time.Duration
	// SharesTerminal keeps the command in the caller's process group, if the caller has a controlling
	// terminal. Otherwise the command has a group of its own and no terminal, so that Ctrl-C misses it,
	// and a prompt fails instead of stopping it for ever.
	SharesTerminal bool
}

// Status is how a process has ended.
type Status struct{ wait syscall.WaitStatus }

func statusOf(state *os.ProcessState) Status {
	wait, _ := state.Sys().(syscall.WaitStatus)
	return Status{wait}
}

// Signaled reports whether a signal has killed the process.
func (s Status) Signaled() bool { return s.wait.Signaled() }

// Code returns the exit code. After a signal it is 128 plus its number, as in a shell.
func (s Status) Code() int {
	if s.Signaled() {
		return 128 + int(s.wait.Signal())
	}
	return s.wait.ExitStatus()
}

func (s Status) String() string {
	switch {
	case !s.Signaled():
		return fmt.Sprint("exit status ", s.Code())
	case s.wait.CoreDump():
		return fmt.Sprintf("signal: %v (core dumped)", s.wait.Signal())
	}
	return fmt.Sprint("signal: ", s.wait.Signal())
}

// Process is a running command with its descendants. Its methods are safe for concurrent use.
type Process struct {
	child   *os.Process   // the keeper, or the command if it has none
	send    func(request) // returns when the request has been served
	recycle func()        // returns the keeper to its pool, if it is idle; may be nil
	sending sync.Mutex    // one request at a time
	status  Status        // set before exited is closed
	exited  chan struct{}
	gone    chan struct{}

	terminated chan struct{}       // receives a value if the keeper has got SIGTERM
	readIdle   func(time.Duration) // waits for a report of the idle keeper; set before gone is closed, or nil
}

// Start starts a command. The caller must call [Process.Kill] or [Process.Release].
func Start(c Command) (*Process, error) {
	p := &Process{exited: make(chan struct{}), gone: make(chan struct{}), terminated: make(chan struct{}, 1)}
	start := p.startKept
	if c.Keeper == "" {
		start = p.startAlone
	}
	path, err := exec.LookPath(c.Argv[0])
	if err == nil {
		err = start(&c, path)
	}
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", c.Argv[0], err)
	}
	return p, nil
}

// startAlone starts a command without a keeper.
func (p *Process) startAlone(c *Command, path string) error {
	cmd := &exec.Cmd{Path: path, Args: c.Argv, Env: c.Env, Stdin: c.Stdin, Stdout: c.Stdout, Stderr: c.Stderr, WaitDelay: c.WaitDelay}
	cmd.SysProcAttr = detached()
	if err := cmd.Start(); err != nil {
		return err
	}
	p.child = cmd.Process
	p.send = func(r request) {
		if r != requestStop && r != requestContinue {
			_ = p.child.Kill() // it may have ended
		}
	}
	go func() {
		_ = cmd.Wait() // ProcessState has the result
		p.status = statusOf(cmd.ProcessState)
		close(p.exited)
		close(p.gone)
	}()
	return nil
}

func (p *Process) request(r request) {
	p.sending.Lock()
	defer p.sending.Unlock()
	select {
	case <-p.gone: // the keeper may have another command by now
	default:
		p.send(r)
	}
}

// Exited is closed once the command's own process has ended. Its descendants may still run.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Gone is closed once all processes have ended or are released, and their output has been copied.
func (p *Process) Gone() <-chan struct{} { return p.gone }

// Status waits for [Process.Exited], and returns how the command has ended.
func (p *Process) Status() Status {
	<-p.exited
	return p.status
}

// TerminatedByOthers reports whether the keeper has got SIGTERM, or gets it within a time. Only a supervisor that
// signals every process does that, as systemd does by default, so the command has had the signal too.
//
// Call it after [Process.Exited], and before [Process.Kill] or [Process.Release]. It is not safe for concurrent use.
func (p *Process) TerminatedByOthers(within time.Duration) bool {
	if len(p.terminated) > 0 || within <= 0 {
		return len(p.terminated) > 0
	}
	end := time.Now().Add(within)
	select {
	case <-p.terminated:
		p.noteTermination() // for the next call
	case <-p.gone:
		if p.readIdle != nil && len(p.terminated) == 0 {
			p.readIdle(time.Until(end))
		}
	case <-time.After(within):
	}
	return len(p.terminated) > 0
}

func (p *Process) noteTermination() {
	select {
	case p.terminated <- struct{}{}:
	default: // it is already noted
	}
}

// Pass passes a signal that the caller has received on to the command's process group. It omits the
// processes that have had it from the terminal. SIGCONT follows, so that a stopped process can act on it.
func (p *Process) Pass(s syscall.Signal) { p.request(request(s)) }

// Terminate sends SIGTERM and SIGCONT to all processes.
func (p *Process) Terminate() { p.request(requestTerminate) }

// TerminateOrphans is like [Process.Terminate] for the processes that [Process.Pass] does not reach,
// and that have no parent left to forward a signal.
func (p *Process) TerminateOrphans() { p.request(requestTerminateOrphans) }

// ShutDown is like [Process.Terminate]. But on Linux, a parent that handles SIGTERM first has some
// seconds to forward it.
func (p *Process) ShutDown() { p.request(requestShutDown) }

// Suspend stops or continues all processes.
func (p *Process) Suspend(on bool) {
	if on {
		p.request(requestStop)
	} else {
		p.request(requestContinue)
	}
}

// Release waits for the command to exit, and leaves its remaining descendants running.
func (p *Process) Release() {
	<-p.exited
	p.finish(requestRelease)
}

// Kill kills all processes, and waits until they are gone. It abandons those that it cannot kill.
func (p *Process) Kill() { p.finish(requestKill) }

func (p *Process) finish(r request) {
	abandon := time.AfterFunc(patience, func() { _ = p.child.Kill() }) // it may just have ended
	p.request(r)
	<-p.gone
	abandon.Stop()

	p.sending.Lock() // a concurrent request must reach the keeper before its next command does
	defer p.sending.Unlock()
	if p.recycle != nil {
		p.recycle()
		p.recycle = nil
	}
}
