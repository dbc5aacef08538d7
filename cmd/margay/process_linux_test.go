// SPDX-License-Identifier: Apache-2.0

package main

import (
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

func TestChildrenOfACommandEndWithTheWorker(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	h.serve()
	for name, signal := range map[string]syscall.Signal{"int": syscall.SIGINT, "hup": syscall.SIGHUP, "kill": syscall.SIGKILL} {
		h.ok("queue", "create", name)
		h.ok("push", name, "job")
		p := h.start("work", name, "--group", "g", "--", "sh", "-c", "sleep 100 & sleep 0.2; echo $! started; wait")
		p.await(p.out, "started")
		p.signal(signal)
		// The child holds the worker's standard output open, so done is closed only once it has ended.
		for late, ended := time.After(20*time.Second), false; !ended; {
			select {
			case <-p.done:
				ended = true
			case <-time.After(100 * time.Millisecond):
				_ = p.cmd.Process.Signal(signal)
			case <-late:
				t.Errorf("the command's child survived %v", signal)
				if pid, err := strconv.Atoi(strings.Fields(p.out.String())[0]); err == nil {
					_ = syscall.Kill(pid, syscall.SIGKILL)
				}
				ended = true
			}
		}
	}
}

func TestCommandsAreQuietWithDefaultSocketBuffers(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	h.serve()
	h.ok("stream", "create", "s")
	keepDefaultSocketBuffers(t)
	if got := h.run("", "pub", "s", "x"); got.code != 0 || got.err != "" {
		t.Errorf("pub: exit %d, standard error %q", got.code, got.err)
	}
}

// keepDefaultSocketBuffers makes the kernel ignore requests for larger receive buffers from the
// processes that this test starts, as it does with the default net.core.rmem_max.
func keepDefaultSocketBuffers(t *testing.T) {
	t.Helper()
	const (
		load, equal    = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ
		number, option = 0, 32 // offsets of the system call's number and third argument
	)
	filter := []unix.SockFilter{
		{Code: load, K: number},
		{Code: equal, K: unix.SYS_SETSOCKOPT, Jf: 4},
		{Code: load, K: option},
		{Code: equal, K: unix.SO_RCVBUF, Jt: 1},
		{Code: equal, K: unix.SO_RCVBUFFORCE, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO}, // errno 0: succeed without effect
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	runtime.LockOSThread() // never unlocked, so the filtered thread ends with the test
	err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	_, _, errno := syscall.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program)))
	if err != nil || errno != 0 {
		t.Skipf("cannot install a seccomp filter: %v, %v", err, errno)
	}
}
