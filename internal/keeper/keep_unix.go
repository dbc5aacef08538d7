// SPDX-License-Identifier: Apache-2.0

//go:build unix

package keeper

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// This file is the keeper's process.

const (
	// pollInterval is how often a keeper looks for what no signal tells it, such as its caller's stop.
	pollInterval = 200 * time.Millisecond
	// The first and the longest time between two rounds of kills. A process may fork while a round runs.
	minKillInterval, maxKillInterval = 5 * time.Millisecond, time.Second
	// keyboardDelay is how much later than its caller a keeper may notice a signal from the terminal.
	keyboardDelay = 250 * time.Millisecond
	// forwardingTime is how long a process has to end after a SIGTERM that its parent may have forwarded.
	forwardingTime = 5 * time.Second
	// warningTime is the time between SIGTERM and SIGKILL after the caller's death. It must stay below the 700 ms
	// by which the shortest lock outlasts its holder's deadline.
	warningTime = 250 * time.Millisecond
)

// Main runs the keeper and exits, if [Start] has started this process as one. Otherwise it returns at once.
// Call it first, before the program handles any signal.
func Main() {
	if len(os.Args) != 3 || os.Args[1] != keeperFlag {
		return
	}
	fd, err := strconv.Atoi(os.Args[2])
	if err != nil {
		return
	}
	socket, err := socketOf(fd)
	if err != nil {
		return
	}
	runCommands(socket)
	os.Exit(0)
}

// runCommands runs one command after another, until the caller closes the socket or releases a process.
func runCommands(socket *net.UnixConn) {
	caller := os.Getppid()
	// The keeper must outlive the command, whatever their group gets.
	catch(syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)
	terminations := catch(syscall.SIGTERM)
	runtime.LockOSThread() // the parent-death signal is tied to the starting thread
	adoptOrphans()
	messages := make(chan message)
	go readMessages(socket, messages) // it cannot be interrupted, and ends with the process
	for {
		k := &keeper{caller: caller, reports: socket, terminations: terminations}
		select {
		case <-terminations:
			k.report(reportTerminated, 0)
		case m, ok := <-messages:
			if !ok {
				return
			}
			if m.request != requestStart {
				continue // it was meant for the last command
			}
			if !k.run(m.launch, messages) {
				return
			}
			k.report(reportGone, 0)
		}
	}
}

// keeper is the state of the keeper's process for one command. Only its main goroutine uses it.
type keeper struct {
	*tree
	caller        int // the caller's process id
	callerStopped bool
	reports       io.Writer
	terminations  chan os.Signal                    // SIGTERM to the keeper
	keyboard      map[syscall.Signal]chan os.Signal // the terminal's signals that have reached the keeper
	unforwarded   []process                         // the processes whose parents are to forward SIGTERM
	forwardingEnd <-chan time.Time
}

func (k *keeper) report(kind reportKind, value uint32) {
	_ = binary.Write(k.reports, binary.NativeEndian, report{kind, value}) // the caller may have gone
}

// run starts the command, and returns true once it has ended with its descendants. It returns false if the
// command did not start, or a descendant is released.
func (k *keeper) run(l launch, messages <-chan message) (gone bool) {
	// The caller has detached the keeper, unless the command is to share its terminal.
	ownsGroup := syscall.Getpgrp() == os.Getpid()
	leader, err := spawn(l, commandAttributes(ownsGroup))
	for _, fd := range l.streams {
		_ = syscall.Close(fd) // or the caller would wait for the end of the output
	}
	if err != nil {
		errno, _ := errors.AsType[syscall.Errno](err)
		k.report(reportNotStarted, uint32(errno))
		return false
	}
	k.tree = newTree(leader, ownsGroup)
	if !ownsGroup { // only now, because an earlier signal has missed the command
		k.keyboard = map[syscall.Signal]chan os.Signal{syscall.SIGINT: catch(syscall.SIGINT), syscall.SIGQUIT: catch(syscall.SIGQUIT)}
	}
	k.report(reportStarted, uint32(leader))

	exits := make(chan syscall.WaitStatus)
	go reap(leader, exits) // it ends with the last child, or with the process
	return k.loop(messages, exits)
}

func (k *keeper) loop(messages <-chan message, exits <-chan syscall.WaitStatus) (gone bool) {
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	var nextKill <-chan time.Time
	killInterval := minKillInterval
	// If the keeper adopts orphans, its last child is the last descendant.
	for exits != nil || (!adoptsOrphans && len(k.members()) > 0) {
		select {
		case status, ok := <-exits:
			if ok {
				k.reportExit(status)
			} else {
				exits = nil
			}
		case <-k.terminations:
			k.report(reportTerminated, 0)
		case m, ok := <-messages:
			if !ok { // the caller has died
				messages = nil
				poll.Stop()
				if nextKill == nil {
					nextKill = time.After(k.warn())
				}
				continue
			}
			r := m.request
			if r == requestKill { // without followCaller, so that a stopped process does not run again
				nextKill = time.After(0)
				poll.Stop()
			} else {
				k.followCaller()
			}
			if r == requestRelease && k.hasDescendants() {
				return false
			}
			k.serve(r)
			k.report(reportServed, 0)
		case <-poll.C:
			k.followCaller()
		case <-k.forwardingEnd:
			// The id of a process that has ended may be another's by now.
			signalEach(k.where(func(p process) bool { return slices.ContainsFunc(k.unforwarded, p.is) }), syscall.SIGTERM)
		case <-nextKill:
			k.signal(k.members(), syscall.SIGKILL)
			nextKill = time.After(killInterval)
			killInterval = min(2*killInterval, maxKillInterval)
		}
	}
	return true
}

// reportExit reports the command's exit, after any SIGTERM that has reached the keeper earlier.
func (k *keeper) reportExit(status syscall.WaitStatus) {
	signal.Stop(catch(syscall.SIGTERM)) // it waits for a delivery that has begun
	select {
	case <-k.terminations:
		k.report(reportTerminated, 0)
	default:
	}
	k.report(reportExited, uint32(status))
}

// warn sends SIGTERM to the command's processes, and returns the time until SIGKILL. The keeper cannot signal
// another user's process, such as the job of sudo. Its parent can forward SIGTERM to it, but not SIGKILL.
func (k *keeper) warn() time.Duration {
	if k.callerStopped { // the lock may be another's by now, so a stopped process must not run again
		return 0
	}
	k.signal(k.members(), syscall.SIGTERM)
	return warningTime
}

// hasDescendants reports whether a process is left. Call it only after the command's exit, whose status it
// could otherwise take from [reap].
func (k *keeper) hasDescendants() bool {
	for {
		pid, err := syscall.Wait4(-1, nil, syscall.WNOHANG, nil)
		if errors.Is(err, syscall.ECHILD) {
			return !adoptsOrphans && len(k.members()) > 0
		}
		if pid == 0 {
			return true
		}
	}
}

// serve sends the signals of a request.
func (k *keeper) serve(r request) {
	switch r {
	case requestKill, requestRelease, requestStart: // the loops serve them
	case requestTerminate:
		k.wake(k.members(), syscall.SIGTERM)
	case requestTerminateOrphans:
		k.wake(slices.DeleteFunc(k.orphans(), k.inCommandsGroup), syscall.SIGTERM)
	case requestShutDown:
		k.shutDown()
	case requestStop:
		k.stop()
	case requestContinue:
		k.signal(k.members(), syscall.SIGCONT)
	default:
		k.pass(syscall.Signal(r))
	}
}

// followCaller stops the command's processes if the caller has been stopped, and continues them with it.
func (k *keeper) followCaller() {
	caller, _ := findProcess(k.caller) // if it has ended, so have the requests
	switch {
	case caller.stopped == k.callerStopped:
	case caller.stopped:
		k.stop()
	case caller.pid == 0:
		return
	default:
		k.signal(k.members(), syscall.SIGCONT)
	}
	k.callerStopped = caller.stopped
}

// pass sends a signal to the command's process group, unless the terminal has done so. Many programs take a
// second Ctrl-C as the order to exit at once.
func (k *keeper) pass(s syscall.Signal) {
	typed := k.wasTyped(s)
	group := k.where(k.inCommandsGroup)
	k.signal(slices.DeleteFunc(slices.Clone(group), func(p process) bool { return typed && p.group == k.group }), s)
	k.signal(group, syscall.SIGCONT)
}

// wasTyped reports whether a signal that the caller has received has reached the keeper, and so their whole
// group. Go does not reveal a signal's sender.
func (k *keeper) wasTyped(s syscall.Signal) bool {
	if k.keyboard[s] == nil {
		return false
	}
	select {
	case <-k.keyboard[s]:
		return true
	case <-time.After(keyboardDelay):
		return false
	}
}

// shutDown sends SIGTERM to the command's processes, but not to those that an orderly shutdown starts.
//
// Many programs take a second SIGTERM as the order to exit at once, and a parent that handles the signal, such as
// npm, usually forwards it. So if a process and its parent both handle it, the keeper's own comes later.
func (k *keeper) shutDown() {
	members := k.members()
	var now []process
	for _, p := range members {
		if p.parent != os.Getpid() && handlesTermination(p.parent) && handlesTermination(p.pid) {
			k.unforwarded = append(k.unforwarded, p)
		} else {
			now = append(now, p)
		}
	}
	signalEach(now, syscall.SIGTERM)
	k.signal(members, syscall.SIGCONT)
	k.forwardingEnd = time.After(forwardingTime)
}

// catch handles signals, except those that are ignored, as under nohup. A child inherits only the latter.
func catch(signals ...os.Signal) chan os.Signal {
	caught := make(chan os.Signal, 1)
	for _, s := range signals {
		if !signal.Ignored(s) {
			signal.Notify(caught, s)
		}
	}
	return caught
}

// spawn starts a program. Like execvp, it gives a script without #! to the shell.
func spawn(l launch, attributes *syscall.SysProcAttr) (pid int, err error) {
	attr := &syscall.ProcAttr{Env: l.env, Sys: attributes}
	for _, fd := range l.streams {
		attr.Files = append(attr.Files, uintptr(fd))
	}
	pid, err = syscall.ForkExec(l.path, l.argv, attr)
	if errors.Is(err, syscall.ENOEXEC) && isText(l.path) {
		const shell = "/bin/sh"
		return syscall.ForkExec(shell, append([]string{shell, l.path}, l.argv[1:]...), attr)
	}
	return pid, err
}

// isText tells a script from a program for another system, as shells do: its first line has no zero byte.
func isText(path string) bool {
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer closeAll(file)
	const sample = 128
	start, err := io.ReadAll(io.LimitReader(file, sample))
	line, _, _ := bytes.Cut(start, []byte("\n"))
	return err == nil && !slices.Contains(line, 0)
}

// readMessages delivers the caller's requests. It closes the channel if the caller closes the socket or dies.
func readMessages(from *net.UnixConn, to chan<- message) {
	defer close(to)
	for {
		m, ok := readMessage(from)
		if !ok {
			return
		}
		to <- m
	}
}

// reap waits for all children, and delivers the status of the leader. It closes exits when no child is left.
func reap(leader int, exits chan<- syscall.WaitStatus) {
	defer close(exits)
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		if errors.Is(err, syscall.ECHILD) {
			return
		}
		if pid == leader {
			exits <- status
			leader = 0 // a descendant may get its id
		}
	}
}
