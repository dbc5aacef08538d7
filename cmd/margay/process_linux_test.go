// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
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
	limit, _ := os.ReadFile("/proc/sys/net/core/rmem_max")
	if n, _ := strconv.Atoi(strings.TrimSpace(string(limit))); n >= 4<<20 {
		t.Skip("net.core.rmem_max is large enough here that quic-go has nothing to warn about")
	}
	t.Parallel()
	h := newHome(t)
	h.serve()
	h.ok("stream", "create", "s")
	cmd := h.command("pub", "s", "x")
	if os.Getuid() == 0 { // root may exceed net.core.rmem_max, but not from a user namespace
		root := []syscall.SysProcIDMap{{Size: 1}}
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, UidMappings: root, GidMappings: root}
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	if err := cmd.Start(); err != nil {
		t.Skipf("cannot drop privileges: %v", err)
	}
	if err := cmd.Wait(); err != nil || stderr.Len() > 0 {
		t.Errorf("pub: %v, standard error %q", err, &stderr)
	}
}
