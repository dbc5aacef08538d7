// SPDX-License-Identifier: Apache-2.0

package keeper

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// HasDialed reports whether one of the processes holds the TCP connection from one local port to another.
func (p *Process) HasDialed(from, to int) bool {
	sockets := socketsBetween(from, to)
	for _, member := range descendants(processes(), func(row process) bool { return row.parent == p.child.Pid }) {
		descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", member.pid)) // the pattern is valid
		for _, descriptor := range descriptors {
			if target, _ := os.Readlink(descriptor); slices.Contains(sockets, target) {
				return true
			}
		}
	}
	return false
}

// socketsBetween returns the TCP sockets with a local and a remote port, as the links of descriptors name them.
func socketsBetween(local, remote int) (sockets []string) {
	const localColumn, remoteColumn, inodeColumn = 1, 2, 9
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		text, _ := os.ReadFile(table) // a system may lack IPv6
		for line := range strings.Lines(string(text)) {
			row := strings.Fields(line)
			if len(row) <= inodeColumn {
				continue
			}
			if strings.HasSuffix(row[localColumn], fmt.Sprintf(":%04X", local)) &&
				strings.HasSuffix(row[remoteColumn], fmt.Sprintf(":%04X", remote)) {
				sockets = append(sockets, "socket:["+row[inodeColumn]+"]")
			}
		}
	}
	return sockets
}
