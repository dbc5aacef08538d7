// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/internal/brokerapi"
)

type slowWrites struct {
	net.Conn
	on *atomic.Bool
}

func (c slowWrites) Write(p []byte) (int, error) {
	if c.on.Load() {
		time.Sleep(time.Duration(len(p)) * time.Second / 40_000)
	}
	return c.Conn.Write(p)
}

func TestMemberCatchesUpOverASlowLink(t *testing.T) {
	t.Parallel()
	l := newLab(t, 3)
	leader, others := l.split()
	others[0].stop()
	s, large := l.store(leader), brokerapi.Node{ID: "a", Address: strings.Repeat("x", 150_000)}
	l.await("a write", func() bool { return s.SetNode(t.Context(), large) == nil })
	for _, h := range l.hosts {
		h.slow.Store(true)
	}
	l.start(others[0])
	l.awaitCopy(others[0], leader)
}

func TestLargeRequestToAStalledMemberTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		go io.CopyN(io.Discard, far, 1<<20)
		c, start := &patientConn{Conn: near}, time.Now()
		c.SetDeadline(start.Add(leaderWait))
		if _, err := c.Write(make([]byte, 2<<20)); err == nil || time.Since(start) > maxSavedTime+stepTime {
			t.Errorf("the write ended after %v: %v", time.Since(start), err)
		}
	})
}
