// SPDX-License-Identifier: Apache-2.0

//go:build unix

package keeper

import (
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// This file is the caller's side of a keeper.

// Executable returns this program's path for [Command.Keeper], or "" if it is unknown. On Linux, the path
// stays valid if the file is deleted or replaced.
func Executable() string {
	const self = "/proc/self/exe"
	if _, err := os.Stat(self); err == nil {
		return self
	}
	path, _ := os.Executable() // empty after an error
	return path
}

// HasTerminal reports whether this process has a controlling terminal.
func HasTerminal() bool {
	terminal, err := os.OpenFile("/dev/tty", os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	_ = terminal.Close() // unused
	return true
}

// detached puts a process out of reach of the caller's terminal, and of signals to the caller's group.
func detached() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// link is a caller's connection to a keeper.
type link struct {
	cmd    *exec.Cmd
	socket *net.UnixConn
	// terminated is set if the keeper has reported SIGTERM before the start of its latest command. The supervisor
	// may have reached that command too.
	terminated bool
}

// startKeeper starts a keeper, which has no command yet.
func startKeeper(c *Command) (*link, error) {
	ends, err := socketPair()
	if err != nil {
		return nil, err
	}
	files := append(inheritedFiles(), os.NewFile(uintptr(ends[1]), "caller"))
	defer closeAll(files...)
	socket, err := socketOf(ends[0])
	if err != nil {
		return nil, err
	}
	// The name omits "margay", so that killing processes by that name leaves the keeper to clean up.
	args := []string{"keeper", keeperFlag, strconv.Itoa(firstExtraFile + len(files) - 1)}
	cmd := &exec.Cmd{Path: c.Keeper, Args: args, Env: c.Env, Stderr: os.Stderr, ExtraFiles: files}
	if !c.SharesTerminal || !HasTerminal() {
		cmd.SysProcAttr = detached()
	}
	if err = cmd.Start(); err != nil {
		_ = socket.Close() // unused
		return nil, err
	}
	return &link{cmd: cmd, socket: socket}, nil
}

// socketPair returns connected sockets that no child inherits. macOS has no SOCK_CLOEXEC.
func socketPair() ([2]int, error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return ends, err
	}
	syscall.CloseOnExec(ends[0])
	syscall.CloseOnExec(ends[1])
	return ends, nil
}

// killIfStuck kills the keeper, unless the timer is stopped in time.
func (k *link) killIfStuck() *time.Timer {
	return time.AfterFunc(patience, func() { _ = k.cmd.Process.Kill() }) // it may just have ended
}

// close ends the keeper, and waits for it.
func (k *link) close() {
	defer k.killIfStuck().Stop()
	_ = k.socket.Close() // nothing is buffered
	_ = k.cmd.Wait()     // ProcessState has the result
}

// launch sends a command, and returns the first report. After an error, the keeper has ended.
func (k *link) launch(l launch) (report, error) {
	defer k.killIfStuck().Stop()
	if err := sendLaunch(k.socket, l); err != nil {
		k.close()
		return report{}, err
	}
	k.terminated = false
	for {
		first, _ := readReport(k.socket) // if the keeper has died, the command gets its status
		if first.Kind != reportTerminated {
			return first, nil
		}
		k.terminated = true
	}
}

// launchInKeeper sends a command to an idle keeper, or else to a new one.
func launchInKeeper(c *Command, l launch) (*link, report, error) {
	if idle := c.Pool.take(); idle != nil {
		// A keeper that was killed while it was idle must not fail the command.
		if first, err := idle.launch(l); err == nil {
			return idle, first, nil
		}
	}
	k, err := startKeeper(c)
	if err != nil {
		return nil, report{}, err
	}
	first, err := k.launch(l)
	return k, first, err
}

// startKept waits until a keeper has started the command.
func (p *Process) startKept(c *Command, path string) (err error) {
	var s streams
	defer func() {
		closeAll(s.theirs...)
		if err != nil {
			closeAll(s.ours...)
		}
	}()
	if err = s.open(c); err != nil {
		return err
	}
	env := (&exec.Cmd{Env: c.Env}).Environ()
	k, first, err := launchInKeeper(c, launch{path: path, argv: c.Argv, env: env, streams: s.descriptors})
	if err != nil {
		return err
	}
	if first.Kind == reportNotStarted {
		k.close()
		return syscall.Errno(first.Value)
	}
	s.start()
	if k.terminated {
		p.noteTermination()
	}
	p.child = k.cmd.Process
	served := make(chan struct{}, 1)
	p.send = func(r request) {
		if _, failed := k.socket.Write([]byte{byte(r)}); failed != nil {
			return // the keeper has ended
		}
		select {
		case <-served:
		case <-p.gone:
		case <-time.After(patience):
		}
	}
	go func() {
		defer close(p.gone)
		p.follow(k, c.Pool, int(first.Value), served)
		s.wait(c.WaitDelay)
	}()
	return nil
}

// follow returns once the keeper is idle or has ended, and the command's status is set.
func (p *Process) follow(k *link, pool *Pool, leader int, served chan<- struct{}) {
	exited, idle := p.readReports(k.socket, served)
	if idle && pool != nil {
		p.recycle = func() { pool.put(k) }
		p.readIdle = func(within time.Duration) {
			_ = k.socket.SetReadDeadline(time.Now().Add(within)) // only a closed socket fails, and so does its read
			if r, ok := readReport(k.socket); ok && r.Kind == reportTerminated {
				p.noteTermination()
			}
			_ = k.socket.SetReadDeadline(time.Time{})
		}
		return
	}
	if !exited && leader != 0 {
		_ = syscall.Kill(-leader, syscall.SIGKILL) // the keeper was killed; the group may not exist
	}
	k.close()
	if !exited {
		p.status = statusOf(k.cmd.ProcessState)
		if p.status.Signaled() && p.status.wait.Signal() == syscall.SIGTERM { // a new keeper has no handler yet
			p.noteTermination()
		}
		close(p.exited)
	}
}

// readReports reads until the keeper is idle or ends. exited is set if it has reported the command's exit.
func (p *Process) readReports(reports io.Reader, served chan<- struct{}) (exited, idle bool) {
	for {
		r, ok := readReport(reports)
		switch {
		case !ok:
			return exited, false
		case r.Kind == reportGone:
			return exited, true
		case r.Kind == reportTerminated:
			p.noteTermination()
		case r.Kind == reportExited:
			p.status, exited = Status{syscall.WaitStatus(r.Value)}, true
			close(p.exited)
		default:
			select {
			case served <- struct{}{}:
			default: // an earlier request has timed out
			}
		}
	}
}

// firstExtraFile is the descriptor of the first of a command's ExtraFiles.
const firstExtraFile = 3

// inheritedFiles returns the ExtraFiles that must precede the keeper's socket. Without them, the socket
// would replace a descriptor that the user has opened for the command, as with 3<file.
func inheritedFiles() (files []*os.File) {
	inherited := func(fd int) bool {
		flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0)
		return err == nil && flags&unix.FD_CLOEXEC == 0
	}
	for fd := firstExtraFile; inherited(fd); fd++ {
		// If no descriptor is free, the keeper's start fails too.
		duplicate, _ := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		files = append(files, os.NewFile(uintptr(duplicate), "inherited"))
	}
	return files
}

func closeAll(files ...*os.File) {
	for _, file := range files {
		_ = file.Close() // nothing is buffered, and it may be nil
	}
}
