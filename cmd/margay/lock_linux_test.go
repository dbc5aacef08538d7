// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

func TestLockCommand(t *testing.T) {
	t.Parallel()
	node := newHome(t)
	node.serve()
	node.ok("cache", "create", "locks")
	node.ok("stream", "create", "events")
	for name, test := range map[string]func(t *testing.T, h *home){
		"passes on input and status":     lockPassesOnInputAndStatus,
		"passes on signals":              lockPassesOnSignals,
		"ends a command after a loss":    lockEndsACommandAfterALoss,
		"outlasts a script's program":    lockOutlastsTheProgramOfAScript,
		"kills a program that lingers":   lockKillsAProgramThatLingers,
		"gives that program its grace":   lockGivesTheProgramOfAScriptItsGrace,
		"tells a paused holder":          lockTellsAPausedHolder,
		"takes its command along":        lockTakesItsCommandAlong,
		"refuses what it cannot promise": lockRefusesBadInput,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := *node
			h.t = t
			test(t, &h)
		})
	}
}

// startLocked starts a script under a lock, and returns once it has printed a line that ends with "started".
func (h *home) startLocked(key, ttl, script string) (p *process, firstWord string) {
	h.t.Helper()
	p = h.start("lock", "locks", key, "--ttl", ttl, "--", "sh", "-c", script)
	p.await(p.out, "started")
	return p, strings.Fields(p.out.String())[0]
}

func lockPassesOnInputAndStatus(t *testing.T, h *home) {
	var previous string
	for script, want := range map[string]int{"exit 0": 0, "exit 7": 7, "kill -KILL $$": 137} {
		got := h.run("input\n", "lock", "locks", "status", "--no-wait", "--", "sh", "-c", "cat; echo $MARGAY_FENCE; "+script)
		input, fence, _ := strings.Cut(got.out, "\n")
		if got.code != want || input != "input" || got.err != "" || strings.TrimSpace(fence) <= previous {
			t.Errorf("%s: got %+v, want exit %d, the input, and a fence above %q", script, got, want, previous)
		}
		previous = strings.TrimSpace(fence)
	}
}

func lockPassesOnSignals(t *testing.T, h *home) {
	p, _ := h.startLocked("signals", "1h", `for s in TERM INT HUP USR1; do trap "echo got $s" $s; done; echo started
		until test -e signalled; do sleep 0.05; done; exit 9`)
	for name, s := range map[string]syscall.Signal{"TERM": syscall.SIGTERM, "INT": syscall.SIGINT, "HUP": syscall.SIGHUP, "USR1": syscall.SIGUSR1} {
		p.signal(s)
		p.await(p.out, "got "+name)
	}
	if got := h.run("", "lock", "locks", "signals", "--no-wait", "--", "echo", "ran"); got.code != 4 || got.out != "" {
		t.Errorf("while the command shuts down: got %+v, want exit 4", got)
	}
	if got := h.ok("get", "locks", "signals", "-o", "raw"); !strings.Contains(got, fmt.Sprint("/", p.cmd.Process.Pid)) {
		t.Errorf("the holder is %q, want HOST/PID", got)
	}
	next := h.start("lock", "locks", "signals", "--", "test", "-e", "signalled")
	h.ok("lock", "locks", "another", "--", "touch", "signalled")
	if first, second := p.exit(patience), next.exit(patience); first != 9 || second != 0 {
		t.Errorf("the holder exited with %d and the next with %d, want 9 and 0", first, second)
	}
}

func lockEndsACommandAfterALoss(t *testing.T, h *home) {
	p, _ := h.startLocked("loss", "10s", `trap 'echo got TERM' TERM; echo started; while :; do sleep 0.05; done`)
	h.ok("del", "locks", "loss")
	if code := p.exit(patience); code != 1 || !strings.Contains(p.out.String(), "got TERM") || !strings.Contains(p.err.String(), "was lost") {
		t.Errorf("exit %d, want 1, SIGTERM for the command, and a report of the loss", code)
	}
}

// slowToStop returns a script whose shell dies of SIGTERM, while the program in its foreground runs onTerm.
func slowToStop(onTerm string) string {
	return `sh -c 'trap "` + onTerm + `" TERM; echo $$ started; while :; do sleep 0.05; done'; echo next step`
}

func lockOutlastsTheProgramOfAScript(t *testing.T, h *home) {
	p, _ := h.startLocked("script", "30s", slowToStop("sleep 0.5; touch finished; exit"))
	p.signal(syscall.SIGTERM)
	if got := h.run("", "lock", "locks", "script", "--", "test", "-e", "finished"); got.code != 0 {
		t.Errorf("got %+v, want the next holder to start after the program has finished", got)
	}
	if code := p.exit(patience); code != 143 {
		t.Errorf("exit %d, want 143", code)
	}
}

func lockKillsAProgramThatLingers(t *testing.T, h *home) {
	p, pid := h.startLocked("linger", "3s", slowToStop("exec sleep 120"))
	program, err := strconv.Atoi(pid)
	if err != nil {
		t.Fatal(err)
	}
	p.signal(syscall.SIGTERM)
	gone(t, program)
}

func lockGivesTheProgramOfAScriptItsGrace(t *testing.T, h *home) {
	p, _ := h.startLocked("grace", "20s", slowToStop("sleep 0.1; echo cleaned up; exit"))
	h.ok("del", "locks", "grace")
	if code := p.exit(patience); code != 1 || !strings.Contains(p.out.String(), "cleaned up") {
		t.Errorf("exit %d with the output %q, want 1 and no SIGKILL before the grace period ends", code, p.out.String())
	}
}

func lockTellsAPausedHolder(t *testing.T, h *home) {
	paused, first := h.startLocked("pause", "4s", "echo $MARGAY_FENCE started; exec sleep 600")
	paused.signal(syscall.SIGSTOP)
	_, second := h.startLocked("pause", "1h", "echo $MARGAY_FENCE started; exec sleep 600")
	paused.signal(syscall.SIGCONT)
	if code := paused.exit(patience); code != 1 || second <= first {
		t.Errorf("exit %d with fence %s before %s, want 1 and a lower fence", code, first, second)
	}
	if got := h.run("", "lock", "locks", "pause", "--no-wait", "--", "true"); got.code != 4 {
		t.Errorf("got %+v, want the next holder to have kept the key", got)
	}
}

func lockTakesItsCommandAlong(t *testing.T, h *home) {
	p, pid := h.startLocked("killed", "15s", "sleep 600 & echo $! started; wait")
	p.signal(syscall.SIGKILL)
	child, err := strconv.Atoi(pid)
	if err != nil {
		t.Fatal(err)
	}
	gone(t, child)
}

func lockRefusesBadInput(t *testing.T, h *home) {
	for args, want := range map[string]int{
		"locks k echo": 2, "locks -- k echo": 2, "locks k --": 2, "locks k --ttl 1s -- echo": 2, "locks k -- ./missing": 2,
		"events k -- echo": 4, "missing k -- echo": 5,
	} {
		if got := h.run("", strings.Fields("lock "+args)...); got.code != want || got.out != "" {
			t.Errorf("%s: got %+v, want exit %d", args, got, want)
		}
	}
}
