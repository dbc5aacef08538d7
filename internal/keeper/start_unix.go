// SPDX-License-Identifier: Apache-2.0

//go:build unix

package keeper

import (
	"encoding/binary"
	"io"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// This file is the caller's side of a keeper, whose command line is
//
//	keeper --keeper DESCRIPTOR PATH ARGV...
//
// The keeper reads requests from the descriptor, and writes reports to the next one.

const keeperFlag = "--keeper"

// report is a keeper's message to its caller.
type report struct {
	Kind  reportKind
	Value uint32
}

type reportKind uint32

const (
	reportStarted    reportKind = iota // the value is the command's process id
	reportNotStarted                   // the value is an errno
	reportServed                       // a request has been served
	reportExited                       // the value is the command's wait status
)

func readReport(from io.Reader) (r report, ok bool) {
	err := binary.Read(from, binary.NativeEndian, &r)
	return r, err == nil
}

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

// startKept starts a keeper, and waits until that has started the command.
func (p *Process) startKept(c *Command, path string) error {
	keeperReads, requests, err := os.Pipe()
	if err != nil {
		return err
	}
	reports, keeperWrites, err := os.Pipe()
	if err != nil {
		closeAll(keeperReads, requests)
		return err
	}
	files := inheritedFiles()
	// The name omits "margay", so that killing processes by that name leaves the keeper to clean up.
	cmd := c.command(c.Keeper, slices.Concat([]string{"keeper", keeperFlag, strconv.Itoa(firstExtraFile + len(files)), path}, c.Argv))
	cmd.ExtraFiles = append(files, keeperReads, keeperWrites)
	if !c.SharesTerminal || !HasTerminal() {
		cmd.SysProcAttr = detached()
	}
	err = cmd.Start()
	closeAll(cmd.ExtraFiles...)
	if err != nil {
		closeAll(requests, reports)
		return err
	}
	p.child = cmd.Process

	stuck := time.AfterFunc(patience, func() { _ = p.child.Kill() }) // it may just have ended
	first, _ := readReport(reports)                                  // if the keeper has died, the command gets its status
	stuck.Stop()
	if first.Kind == reportNotStarted {
		closeAll(requests, reports)
		_ = cmd.Wait() // it has reported its result
		return syscall.Errno(first.Value)
	}
	served := make(chan struct{}, 1)
	p.send = func(r request) {
		if _, err := requests.Write([]byte{byte(r)}); err != nil {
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
		exited := p.readReports(reports, served)
		if leader := int(first.Value); !exited && leader != 0 {
			_ = syscall.Kill(-leader, syscall.SIGKILL) // the keeper was killed; the group may not exist
		}
		closeAll(requests, reports)
		_ = cmd.Wait() // ProcessState has the result
		if !exited {
			p.status = statusOf(cmd.ProcessState)
			close(p.exited)
		}
	}()
	return nil
}

// readReports reads until the keeper ends, and returns whether it has reported the command's exit.
func (p *Process) readReports(reports io.Reader, served chan<- struct{}) (exited bool) {
	for {
		r, ok := readReport(reports)
		if !ok {
			return exited
		}
		if r.Kind == reportExited {
			p.status, exited = Status{syscall.WaitStatus(r.Value)}, true
			close(p.exited)
			continue
		}
		select {
		case served <- struct{}{}:
		default: // an earlier request has timed out
		}
	}
}

// firstExtraFile is the descriptor of the first of a command's ExtraFiles.
const firstExtraFile = 3

// inheritedFiles returns the ExtraFiles that must precede the keeper's two pipes. Without them, the pipes
// would replace descriptors that the user has opened for the command, as with 3<file.
func inheritedFiles() (files []*os.File) {
	inherited := func(fd int) bool {
		flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0)
		return err == nil && flags&unix.FD_CLOEXEC == 0
	}
	for fd := firstExtraFile; inherited(fd) || inherited(fd+1); fd++ {
		var file *os.File
		if inherited(fd) {
			// If no descriptor is free, the keeper's start fails too.
			duplicate, _ := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
			file = os.NewFile(uintptr(duplicate), "inherited")
		}
		files = append(files, file)
	}
	return files
}

func closeAll(files ...*os.File) {
	for _, file := range files {
		_ = file.Close() // nothing is buffered, and it may be nil
	}
}
