// SPDX-License-Identifier: Apache-2.0

package process

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// The resources that Limit can bound.
const (
	FileSize = unix.RLIMIT_FSIZE  // maximum file size in bytes
	Files    = unix.RLIMIT_NOFILE // descriptors
)

// Limit sets a soft resource limit on the running node. [Process.Unlimit] removes it.
func (p *Process) Limit(resource int, value uint64) {
	p.t.Helper()
	p.setLimit(resource, func(l *unix.Rlimit) { l.Cur = value })
}

// Unlimit raises a soft resource limit of the running node to its hard limit.
func (p *Process) Unlimit(resource int) {
	p.t.Helper()
	p.setLimit(resource, func(l *unix.Rlimit) { l.Cur = l.Max })
}

func (p *Process) setLimit(resource int, change func(*unix.Rlimit)) {
	p.t.Helper()
	var l unix.Rlimit
	err := unix.Prlimit(p.PID(), resource, nil, &l)
	if err == nil {
		change(&l)
		err = unix.Prlimit(p.PID(), resource, &l, nil)
	}
	if err != nil {
		p.t.Fatal(fmt.Errorf("limit the node: %w", err))
	}
}
