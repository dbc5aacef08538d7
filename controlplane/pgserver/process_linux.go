// SPDX-License-Identifier: Apache-2.0

package pgserver

import (
	"bytes"
	"errors"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// credential returns the user to run as, or nil for the caller. PostgreSQL refuses to run as root.
func credential() *syscall.Credential {
	if os.Geteuid() != 0 {
		return nil
	}
	for _, name := range []string{"postgres", "nobody"} {
		if u, err := user.Lookup(name); err == nil {
			uid, _ := strconv.Atoi(u.Uid) // always decimal on Linux
			gid, _ := strconv.Atoi(u.Gid)
			return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
		}
	}
	return nil
}

func attributes(detached bool) *syscall.SysProcAttr {
	a := &syscall.SysProcAttr{Setsid: true, Credential: credential()}
	if !detached {
		a.Pdeathsig = syscall.SIGQUIT
	}
	return a
}

func chown(path string) error {
	if c := credential(); c != nil {
		return os.Chown(path, int(c.Uid), int(c.Gid))
	}
	return nil
}

func alive(pid int) bool { return syscall.Kill(pid, 0) == nil }

// suspend stops or continues a process and its children. Each PostgreSQL backend has its own process
// group, so they are found by their parent.
func suspend(pid int, stop bool) error {
	if pid == 0 {
		return errors.New("postgres is not running")
	}
	signal := syscall.SIGCONT
	if stop {
		signal = syscall.SIGSTOP
	}
	if err := syscall.Kill(pid, signal); err != nil {
		return err
	}
	stats, err := filepath.Glob("/proc/[0-9]*/stat")
	for _, path := range stats {
		b, _ := os.ReadFile(path) // the process may have exited
		fields := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
		child, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
		if child > 0 && len(fields) > 1 && fields[1] == strconv.Itoa(pid) {
			_ = syscall.Kill(child, signal)
		}
	}
	return err
}
