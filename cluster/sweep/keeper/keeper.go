// SPDX-License-Identifier: Apache-2.0

// Package keeper runs a user's command so that none of its processes outlives the caller.
//
// The kernel can kill a child whose parent dies, but not that child's descendants. So each command runs
// below a keeper: a process of this binary that calls [Keep]. The keeper reads signal numbers from a pipe,
// and sends each signal to all of the command's processes. When the pipe closes, as it does if the caller
// is killed, the keeper kills them. It exits once none is left.
//
// On Linux the keeper adopts orphans, so it finds even a process that has left its group and session. On
// other systems it signals the command's process group.
//
// This package is not an API: it changes freely between releases.
package keeper

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"time"
)

const (
	// reportDescriptor is where a keeper writes lines: signalled, or the command's exit code.
	reportDescriptor = 3
	signalled        = "signalled"
	// patience bounds the wait for a keeper, whose process may be stuck in the kernel.
	patience = 30 * time.Second
)

// The requests to a keeper.
const (
	requestTerminate byte = iota
	requestStop
	requestContinue
)

// Command describes what [Start] runs.
type Command struct {
	// Keeper is the command line of a process that calls [Keep] with the arguments that follow.
	Keeper []string
	Argv   []string
	Env    []string
	// Log is the file to which the output is appended.
	Log string
}

// Process is a running command with its descendants. Its methods are safe for concurrent use.
type Process struct {
	keeper    int // the keeper's process id
	requests  io.WriteCloser
	signaling sync.Mutex // one request at a time
	signalled chan struct{}
	code      int           // set before exited is closed
	exited    chan struct{} // closed when the command's own process has ended
	gone      chan struct{} // closed when its descendants have too
}

// Start starts a command. The caller must call [Process.Kill].
func Start(c Command) (*Process, error) {
	log, err := os.OpenFile(c.Log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close() //nolint:errcheck // the keeper has its own descriptor
	reports, reporter, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer reporter.Close()           //nolint:errcheck // likewise
	cmd := exec.Command(c.Keeper[0]) //nolint:noctx // it ends when its pipe closes
	cmd.Args = append(append(cmd.Args, c.Keeper[1:]...), c.Argv...)
	cmd.Env, cmd.Stdout, cmd.Stderr = c.Env, log, log
	cmd.ExtraFiles = []*os.File{reporter}
	cmd.SysProcAttr = ownGroup() // a signal to the caller's group must not end the keeper
	p := &Process{signalled: make(chan struct{}, 1), exited: make(chan struct{}), gone: make(chan struct{})}
	if p.requests, err = cmd.StdinPipe(); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("run %s: %w", c.Argv[0], err), reports.Close())
	}
	p.keeper = cmd.Process.Pid
	go func() {
		defer close(p.gone)
		p.readReports(reports)
		_ = reports.Close() // only read
		_ = cmd.Wait()      // the command's result was in the reports
	}()
	return p, nil
}

func (p *Process) readReports(reports io.Reader) {
	exit := func(code int) {
		select {
		case <-p.exited:
		default:
			p.code = code
			close(p.exited)
		}
	}
	for lines := bufio.NewScanner(reports); lines.Scan(); {
		if code, err := strconv.Atoi(lines.Text()); err == nil {
			exit(code)
			continue
		}
		select {
		case p.signalled <- struct{}{}:
		default:
		}
	}
	exit(codeNotStarted) // unless it has reported an exit, the keeper has logged why
}

// codeNotStarted is a shell's exit code for a command that it cannot run.
const codeNotStarted = 127

// Exited is closed once the command's own process has ended. Its descendants may still run.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Code waits for [Process.Exited], and returns the exit code. After a signal it is 128 plus its number.
func (p *Process) Code() int {
	<-p.exited
	return p.code
}

// Suspend stops or continues all processes.
func (p *Process) Suspend(on bool) {
	if on {
		p.request(requestStop)
	} else {
		p.request(requestContinue)
	}
}

func (p *Process) request(what byte) {
	p.signaling.Lock()
	defer p.signaling.Unlock()
	if _, err := p.requests.Write([]byte{what}); err != nil {
		return // all processes have ended, or are being killed
	}
	select {
	case <-p.signalled:
	case <-p.gone:
	case <-time.After(patience):
	}
}

// Terminate sends SIGTERM to all processes, and waits until they have ended or stop is closed. On Linux, a
// parent that handles the signal first has some seconds to forward it.
func (p *Process) Terminate(stop <-chan struct{}) {
	p.request(requestTerminate)
	select {
	case <-p.gone:
	case <-stop:
	}
}

// Kill kills all processes, and waits until they are gone.
func (p *Process) Kill() {
	_ = p.requests.Close() // it may be closed already
	select {
	case <-p.gone:
	case <-time.After(patience):
	}
}
