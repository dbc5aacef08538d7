// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"strings"
	"testing"
)

func TestWeakerSettingsNeedConsent(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "q")
	h.wantOutput("queue update q --max-bytes 1GiB", 0, "") // a full queue refuses pushes, and deletes nothing
	h.ok("stream", "create", "s")
	h.wantOutput("stream update s --max-bytes 1GiB", 2, "deletes the oldest records")
	for _, c := range []struct{ flags, loss string }{
		{"--unmatched drop", "no group selects"},
		{"--ack leader", "only the leader has"},
		{"--fsync interval", "not yet flushed"},
		{"--fsync-interval 1s", "not yet flushed"},
		{"--fsync never", "not yet flushed"},
	} {
		update := "queue update q " + c.flags
		before := h.ok("export")
		h.wantOutput(update, 2, c.loss)
		h.wantOutput(update+" --yes", 0, "")
		h.wantOutput(update, 0, "") // it changes nothing
		if before == h.ok("export") {
			t.Errorf("%s --yes has changed nothing", update)
		}
	}
	weak := h.ok("export")
	for _, flags := range []string{"--fsync interval --fsync-interval 1s", "--fsync-interval 10ms", "--fsync always --ack quorum --unmatched keep"} {
		h.wantOutput("queue update q "+flags, 0, "")
	}
	got := h.run(weak, "apply", "-f", "-")
	for _, loss := range []string{"no group selects", "only the leader has", "not yet flushed"} {
		if got.code != 2 || !strings.Contains(got.err, loss) {
			t.Errorf("apply: %+v, want exit 2 and %q", got, loss)
		}
	}
}

func TestBenchRefusesALogInUse(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	h.serve()
	for _, c := range []struct{ preset, name, use, workload string }{
		{"stream", "filled", "pub filled record", "pub"},
		{"stream", "read", "sub read --durable reader --end", "fanout"},
		{"stream", "consumed", "group create consumed g", "sub"},
		{"cache", "cached", "put cached key value", "get"},
		{"queue", "waiting", "push waiting job", "work"},
		{"queue", "scheduled", "schedule create scheduled s tick --every 24h", "handle"},
	} {
		h.ok(c.preset, "create", c.name)
		h.ok(strings.Fields(c.use)...)
		h.wantOutput("bench "+c.workload+" "+c.name+" --messages 10", 4, "leave out the name")
	}
	for preset, workload := range map[string]string{"stream": "pub --warmup 0s", "cache": "put --warmup 0s", "queue": "work"} {
		bench := "bench " + workload + " new-" + preset + " --messages 10 --timeout 1m"
		h.wantOutput(bench, 5, preset+" create")
		h.ok(preset, "create", "new-"+preset)
		h.wantOutput(bench, 0, "")
	}
	h.wantOutput("bench sub new-stream --prepared --messages 10 --timeout 1m", 0, "")
}

func TestFullOutputIsNotBlamedOnTheNode(t *testing.T) {
	t.Parallel()
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Skip(err)
	}
	defer full.Close()
	h := newHome(t)
	h.serve()
	h.ok("stream", "create", "s")
	h.ok("pub", "s", "record")
	for _, args := range []string{"sub s --end", "sub s --end --durable reader"} {
		var report strings.Builder
		cmd := h.command(strings.Fields(args)...)
		cmd.Stdout, cmd.Stderr = full, &report
		if err := cmd.Run(); err == nil || !strings.Contains(report.String(), "check the file or device") {
			t.Errorf("margay %s: %v: %s", args, err, &report)
		}
	}
}
