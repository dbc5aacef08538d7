// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"syscall"
	"testing"
)

// Q1: a new leader accepts an earlier leader's ack until it redelivers, and the pause keeps it from that.
func TestWorkAcksNoJobWhoseCommandItHasKilled(t *testing.T) {
	h := newHome(t)
	node := h.serve()
	h.ok("queue", "create", "jobs")
	h.ok("group", "create", "jobs", "g", "--ack-wait", "2s")
	h.ok("push", "jobs", "unfinished")
	w := h.start("work", "jobs", "--group", "g", "--", "sh", "-c", "echo begun; sleep 3000")
	w.await(w.out, "begun")
	h.ok("group", "pause", "jobs", "g")
	node.signal(syscall.SIGKILL)
	node.exit(patience)
	h.serve()
	w.await(w.err, "the claim is lost")
	w.signal(syscall.SIGINT)
	w.exit(patience)
	if got := h.ok("queue", "peek", "jobs", "--group", "g"); !strings.Contains(got, "unfinished") {
		t.Errorf("the group has %q, want the job", got)
	}
}
