// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"net"
	"slices"
	"time"

	"margay.dev/wire/wait"
)

const (
	// Each wait.Step of a request adds stepTime to its deadline. The time accumulates, because the written
	// bytes may still be in the socket's buffer when the wait for the response begins.
	stepTime = 2 * time.Second
	// maxSavedTime bounds that, and thus the wait for a member that stalls during a large request.
	maxSavedTime = 30 * time.Second
)

// patientConn extends a request's deadline as it is written. Raft sets one deadline for a whole batch of
// entries or a snapshot, and would repeat for ever one that the link cannot carry in that time. Only one
// goroutine uses a connection at a time, because pipelining is off.
type patientConn struct {
	net.Conn
	deadline time.Time
	pending  int // bytes since the deadline was set
}

func (c *patientConn) SetDeadline(t time.Time) error {
	c.deadline = t
	c.pending = 0
	return c.Conn.SetDeadline(t)
}

func (c *patientConn) Write(p []byte) (written int, _ error) {
	for part := range slices.Chunk(p, wait.Step) {
		n, err := c.Conn.Write(part)
		written += n
		c.pending += n
		if err == nil && c.pending >= wait.Step && time.Until(c.deadline) < maxSavedTime && !c.deadline.IsZero() {
			err = c.SetDeadline(c.deadline.Add(stepTime))
		}
		if err != nil {
			return written, err
		}
	}
	return written, nil
}
