// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// signalledJob starts a worker with one job, and returns the ids of the worker, the keeper and the job.
func (h *home) signalledJob(queue, onTerm string) (*process, map[string]int) {
	h.t.Helper()
	h.queueWithJob(queue)
	script := "trap '" + onTerm + "' TERM; echo $PPID $$ >" + queue + ".pids; until test -e " + queue + ".done; do sleep 0.01; done"
	p := h.start("work", queue, "--group", "g", "--count", "1", "--output", "json", "--", "sh", "-c", script)
	pids := h.pidsIn(queue+".pids", 1)
	return p, map[string]int{"worker": p.cmd.Process.Pid, "keeper": pids[0], "job": pids[1]}
}

// By default, systemd sends SIGTERM to each process of a unit.
func TestJobThatASupervisorSignalsIsReleased(t *testing.T) {
	t.Parallel()
	node := servedHome(t)
	for queue, c := range map[string]struct{ onTerm, order string }{
		"in-order":     {"exit 0", "worker keeper job"},
		"killed":       {"-", "worker keeper job"},
		"rejected":     {"exit 65", "worker keeper job"},
		"keeper-last":  {"exit 0", "worker job keeper"},
		"worker-last":  {"exit 0", "keeper job worker"},
		"killed-first": {"-", "job keeper worker"},
	} {
		t.Run(queue, func(t *testing.T) {
			h := *node
			h.t = t
			p, pids := h.signalledJob(queue, c.onTerm)
			for name := range strings.FieldsSeq(c.order) {
				_ = syscall.Kill(pids[name], syscall.SIGTERM) // the worker may have ended
				if name == "worker" && strings.HasPrefix(c.order, name) {
					p.await(p.err, "waiting for 1 command")
				}
				if name == "job" {
					h.eventually("the job has ended", func() bool { return !alive(pids[name]) })
				}
			}
			h.exitOf(p)
			if !strings.Contains(p.out.String(), `"outcome":"given_back"`) {
				t.Errorf("the job was not released: %s", p.out)
			}
			h.wantOutput("consume "+queue+" --group g --count 1 --wait 5s -o json", 0, `"attempt":1`)
		})
	}
}

func TestJobIsAckedIfOnlyItsWorkerIsSignalled(t *testing.T) {
	t.Parallel()
	h := servedHome(t)
	p, _ := h.signalledJob("q", "exit 1")
	p.signal(syscall.SIGTERM)
	p.await(p.err, "waiting for 1 command")
	h.must(os.WriteFile(h.path("q.done"), nil, 0o600))
	if code := h.exitOf(p); code != 0 || !strings.Contains(p.out.String(), `"outcome":"done"`) {
		t.Errorf("exit %d: %s", code, p.out)
	}
	if !strings.Contains(p.err.String(), "up to 25s") {
		t.Errorf("the grace period is not Go's: %s", p.err)
	}
}

// Like the job of sudo, this one is out of the keeper's reach, and ends only if the command forwards SIGTERM.
func TestCommandOfAKilledWrapperCanForwardTermination(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "cache create locks")
	h.queueWithJob("q")
	const forwarder = `trap 'kill $0; exit' TERM; sleep 600 & echo started; wait`
	for _, wrapper := range []string{"lock locks k", "work q --group g"} {
		job := h.command()
		job.Path, job.Args = "/bin/sh", []string{"sh", "-c", "exec sleep 600"}
		h.must(job.Start())
		p := h.start(append(strings.Fields(wrapper), "--", "sh", "-c", forwarder, strconv.Itoa(job.Process.Pid))...)
		p.await(p.out, "started")
		p.signal(syscall.SIGKILL)
		h.exitOf(p) // the command's processes hold its output open
		_ = job.Process.Kill()
		_ = job.Wait() // ProcessState has the result
		if got := job.ProcessState.Sys().(syscall.WaitStatus).Signal(); got != syscall.SIGTERM {
			t.Errorf("%s: the job has outlived the command, and was %v", wrapper, got)
		}
	}
}
