// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"strings"
	"testing"
)

// A reader such as head closes the pipe. The group allows one attempt, so each lost attempt is a dead letter.
func TestWorkStopsAtAClosedPipe(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "jobs")
	const jobs = 20
	for range jobs {
		h.ok("push", "jobs", "job")
	}
	for _, c := range []struct {
		group, format, script string
		closesStderr          bool
		wantExit, wantDead    int
	}{
		{group: "prints", format: "text", script: "echo out", wantExit: 141, wantDead: 1},
		{group: "results", format: "json", script: "true", wantExit: 141},
		{group: "warns", format: "text", script: "echo err >&2", closesStderr: true, wantExit: 141},
		{group: "silent", format: "text", script: "true"},
	} {
		h.ok("group", "create", "jobs", c.group, "--max-attempts", "1")
		reader, writer, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		_ = reader.Close()
		cmd := h.command("work", "jobs", "--group", c.group, "--count", "20", "-o", c.format, "--", "sh", "-c", c.script)
		cmd.Stdout, cmd.Stderr = writer, nil
		if c.closesStderr {
			cmd.Stdout, cmd.Stderr = nil, writer
		}
		_ = cmd.Run() // the exit code is checked below
		_ = writer.Close()
		if got := cmd.ProcessState.ExitCode(); got != c.wantExit {
			t.Errorf("%s: the worker ended with %v, want exit status %d", c.group, cmd.ProcessState, c.wantExit)
			continue
		}
		if got := strings.Count(h.ok("deadletter", "list", "jobs", c.group, "-o", "json"), "\n"); got != c.wantDead {
			t.Errorf("%s: %d dead letters, want %d", c.group, got, c.wantDead)
		}
		if c.wantExit == 0 {
			continue
		}
		rest := h.ok("consume", "jobs", "--group", c.group, "--count", "19", "--wait", "20s", "-o", "raw")
		if got := strings.Count(rest, "job\n"); got != jobs-1 {
			t.Errorf("%s: %d jobs still wait, want all but the first", c.group, got)
		}
	}
}
