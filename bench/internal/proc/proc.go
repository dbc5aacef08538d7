// SPDX-License-Identifier: Apache-2.0

// Package proc reads a process's CPU time, resident memory and sockets from /proc. Without /proc it
// returns zeros.
package proc

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// tick is the unit of /proc/PID/stat: USER_HZ, which is 100 on every Linux that Go runs on.
const tick = 10 * time.Millisecond

// CPU returns a process's user and kernel time. A pid of 0 means this process.
func CPU(pid int) time.Duration {
	b, err := os.ReadFile(path(pid, "stat"))
	if err != nil {
		return 0
	}
	return parseCPU(b)
}

// ChildrenCPU returns the sum of [CPU] over a process's running children.
func ChildrenCPU(pid int) (sum time.Duration) {
	const parent = 1                               // field 4 of the line
	files, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is valid
	for _, file := range files {
		stat, _ := os.ReadFile(file) // the process may have exited
		if fields := statFields(stat); len(fields) > parent && fields[parent] == strconv.Itoa(pid) {
			sum += parseCPU(stat)
		}
	}
	return sum
}

// statFields returns the fields of /proc/PID/stat from the third on.
func statFields(stat []byte) []string {
	// The second field is the command in parentheses, which may itself contain parentheses and
	// spaces.
	_, rest, found := bytes.CutLast(stat, []byte(")"))
	if !found {
		return nil
	}
	return strings.Fields(string(rest))
}

func parseCPU(stat []byte) time.Duration {
	fields := statFields(stat)
	const user, kernel = 11, 12 // fields 14 and 15 of the line
	if len(fields) <= kernel {
		return 0
	}
	u, _ := strconv.ParseInt(fields[user], 10, 64)
	k, _ := strconv.ParseInt(fields[kernel], 10, 64)
	return time.Duration(u+k) * tick
}

// RSS returns the resident memory of a process, in bytes.
func RSS(pid int) int64 { return number(pid, "status", "VmRSS") << 10 }

// Written returns the bytes that a process has caused to be sent to disks. A page counts each time that
// it becomes dirty.
func Written(pid int) int64 { return number(pid, "io", "write_bytes") }

// number returns the number that follows a field's name, which must not be in the file's first line.
func number(pid int, file, field string) int64 {
	b, err := os.ReadFile(path(pid, file))
	if err != nil {
		return 0
	}
	var n int64
	_, rest, _ := strings.Cut(string(b), "\n"+field+":")
	_, _ = fmt.Sscan(rest, &n) // zero if the field is missing
	return n
}

// Sockets returns the names of a process's open sockets. A new socket has a new name.
func Sockets(pid int) (names []string) {
	files, _ := os.ReadDir(path(pid, "fd")) // none if the directory is missing
	for _, f := range files {
		name, _ := os.Readlink(path(pid, "fd/"+f.Name())) // empty if the file has been closed
		if strings.HasPrefix(name, "socket:") {
			names = append(names, name)
		}
	}
	return names
}

func path(pid int, name string) string {
	if pid == 0 {
		return "/proc/self/" + name
	}
	return "/proc/" + strconv.Itoa(pid) + "/" + name
}
