// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The keys that make a terminal send a signal.
const ctrlC, ctrlZ = "\x03", "\x1a"

// TestCommandsOfLockAndWork checks how both treat terminals, signals and the descendants of their commands.
func TestCommandsOfLockAndWork(t *testing.T) {
	t.Parallel()
	node := servedHome(t, "cache create locks")
	for name, test := range map[string]func(t *testing.T, h *home, name string){
		"prompt":       lockedCommandHasTheTerminal,
		"pipeline":     lockLeavesThePipelineItsTerminal,
		"loop":         ctrlCEndsALoopOfLocks,
		"waiting":      ctrlCEndsALoopThatWaitsForALock,
		"once":         lockedCommandGetsEachInterruptOnce,
		"suspend":      ctrlZStopsALockedCommand,
		"stopped":      signalEndsAStoppedCommand,
		"loss":         lostLockEndsAllDescendants,
		"orphans":      signalledLockEndsItsOrphans,
		"background":   finishedCommandLeavesItsDaemon,
		"descriptors":  lockedCommandInheritsDescriptors,
		"killed":       killedWrapperEndsAllDescendants,
		"claim":        lostClaimEndsAllDescendants,
		"work-killed":  killedJobLeavesNoProgram,
		"work-prompt":  promptOfAJobFails,
		"work-drain":   ctrlCLetsAJobFinish,
		"work-suspend": ctrlZStopsAJob,
		"work-keepers": jobsShareAKeeperUntilOneLeavesAProcess,
		"work-idle":    deathOfAnIdleKeeperFailsNoJob,
		"script":       scriptWithoutInterpreterRuns,
		"foreign":      foreignProgramUsesNoAttempt,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := *node
			h.t = t
			test(t, &h, name)
		})
	}
}

// script writes an executable file, and returns its relative path.
func (h *home) script(name, text string) string {
	h.t.Helper()
	// No descriptor of this process may have the file open for writing: a concurrent fork would make it busy.
	write := h.command()
	write.Path, write.Args = "/bin/sh", []string{"sh", "-c", `cat >"$0" && chmod +x "$0"`, name}
	write.Stdin = strings.NewReader(text)
	h.must(write.Run())
	return "./" + name
}

// queueWithJob creates a queue with one job, whose group g allows one attempt.
func (h *home) queueWithJob(name string) {
	h.t.Helper()
	h.ok("queue", "create", name)
	h.ok("group", "create", name, "g", "--max-attempts", "1")
	h.ok("push", name, "job")
}

// eventually polls a condition.
func (h *home) eventually(what string, holds func() bool) {
	h.t.Helper()
	for late := time.Now().Add(patience); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(late) {
			h.t.Fatalf("after %v, it is not true that %s", patience, what)
		}
	}
}

// exitOf is like [process.exit] for a process that SIGQUIT would not end, such as a shell.
func (h *home) exitOf(p *process) int {
	h.t.Helper()
	select {
	case <-p.done:
	case <-time.After(patience):
		h.t.Fatalf("%s did not end within %v: %s", p.name, patience, p.err)
	}
	return p.cmd.ProcessState.ExitCode()
}

// pidsIn waits until a file has n lines with process ids. The test kills those at its end.
func (h *home) pidsIn(file string, n int) (pids []int) {
	h.t.Helper()
	var text []byte
	h.eventually(file+" is complete", func() bool {
		text, _ = os.ReadFile(h.path(file))
		return strings.Count(string(text), "\n") == n
	})
	for word := range strings.FieldsSeq(string(text)) {
		pid, err := strconv.Atoi(word)
		h.must(err)
		pids = append(pids, pid)
		p, err := os.FindProcess(pid) // it refers to this process, even if another gets its id
		h.must(err)
		h.t.Cleanup(func() { p.Kill() })
	}
	return pids
}

func isStopped(pid int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	return strings.Contains(string(status), "\nState:\tT")
}

// escapingScript returns a script that starts a daemon which ignores SIGTERM, and then a job under timeout. Both
// leave its process group. The function waits until they run, and returns their ids.
func (h *home) escapingScript(name string) (path string, started func() []int) {
	h.t.Helper()
	job := `sh -c 'echo $$ >>` + name + `.pids; exec sleep 600' >/dev/null 2>&1`
	path = h.script(name, "#!/bin/sh\n(trap '' TERM; setsid "+job+" &)\ntimeout 600 "+job+"\necho next step\n")
	return path, func() []int { return h.pidsIn(name+".pids", 2) }
}

func wantEnded(t *testing.T, pids []int) {
	t.Helper()
	for _, pid := range pids {
		if alive(pid) {
			t.Errorf("process %d still runs", pid)
		}
	}
}

func lockedCommandHasTheTerminal(t *testing.T, h *home, name string) {
	// Like pg_dump, it opens the terminal itself, and turns the echo off.
	script := h.script(name, `#!/bin/sh
		echo $$ >prompt.pids
		stty -echo </dev/tty; printf Password: >/dev/tty; read -r secret </dev/tty; read -r input; echo "got $secret and $input"; exit 7`)
	p := h.onTerminal("lock locks " + name + " -- " + script)
	h.pidsIn("prompt.pids", 1)
	p.await(p.err, "Password:")
	p.say("sesame\nmore\n")
	p.await(p.err, "got sesame and more")
	if code := h.exitOf(p); code != 7 {
		t.Errorf("exit %d, want 7", code)
	}
}

func lockLeavesThePipelineItsTerminal(_ *testing.T, h *home, name string) {
	script := h.script(name, "#!/bin/sh\necho page; until test -e paged; do sleep 0.05; done")
	pager := h.script("pager", "#!/bin/sh\nread -r page; echo shows $page; read -r key </dev/tty; echo got $key; touch paged")
	p := h.onTerminal("lock locks " + name + " -- " + script + " | " + pager)
	p.await(p.err, "shows page")
	p.say("q\n")
	p.await(p.err, "got q")
	h.exitOf(p)
}

func ctrlCEndsALoopOfLocks(t *testing.T, h *home, name string) {
	p := h.inSession("-c", `for round in 1 2; do "$margay" lock locks loop --ttl 1h -- sh -c "echo round $round; test $round = 2 || exec sleep 600"; done`)
	p.await(p.err, "round 1")
	p.say(ctrlC)
	if h.exitOf(p); strings.Contains(p.err.String(), "round 2") {
		t.Errorf("the loop went on: %s", p.err)
	}
	h.ok("lock", "locks", name, "--no-wait", "--", "true")
}

func ctrlCEndsALoopThatWaitsForALock(t *testing.T, h *home, name string) {
	h.startLocked(name, "1h", "echo started; exec sleep 600")
	p := h.inSession("-c", `for key in waiting waiting-free; do
		sh -c 'echo $$ >>waiting.pids; exec "$margay" lock locks $0 -- echo got $0' $key; done`)
	waiter := h.pidsIn("waiting.pids", 1)[0]
	// An earlier signal would kill it anyway, because it has no handler yet.
	h.eventually("the waiter has a socket", func() bool {
		descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", waiter))
		return slices.ContainsFunc(descriptors, func(descriptor string) bool {
			target, _ := os.Readlink(descriptor)
			return strings.HasPrefix(target, "socket:")
		})
	})
	p.say(ctrlC)
	if h.exitOf(p); strings.Contains(p.err.String(), "got waiting") {
		t.Errorf("the loop went on: %s", p.err)
	}
}

func lockedCommandGetsEachInterruptOnce(t *testing.T, h *home, name string) {
	// SIGUSR1 is passed on after any interrupt that margay has received earlier.
	script := h.script(name, `#!/bin/sh
		n=0; trap 'n=$((n+1)); echo interrupt $n' INT; trap 'exit $n' USR1; echo $$ >once.pids; while :; do sleep 0.05; done`)
	p := h.onTerminal("lock locks " + name + " -- " + script)
	h.pidsIn("once.pids", 1)
	_, holder, _ := strings.Cut(strings.TrimSpace(h.ok("get", "locks", name, "-o", "raw")), "/")
	margay, err := strconv.Atoi(holder)
	h.must(err)
	h.must(syscall.Kill(margay, syscall.SIGINT))
	p.await(p.err, "interrupt 1")
	p.say(ctrlC)
	p.await(p.err, "interrupt 2")
	h.must(syscall.Kill(margay, syscall.SIGUSR1))
	if code := h.exitOf(p); code != 2 {
		t.Errorf("the command got %d interrupts, want one from kill and one from Ctrl-C", code)
	}
}

// stopsAndResumes types Ctrl-Z and fg while a command line runs the escaping script.
func (h *home) stopsAndResumes(name, line string) {
	h.t.Helper()
	script, started := h.escapingScript(name)
	p := h.inSession("--norc", "--noediting", "-i")
	p.say(`"$margay" ` + line + " -- " + script + "\n")
	pids := started()
	p.say(ctrlZ)
	p.await(p.err, "Stopped")
	h.eventually("all have stopped", func() bool { return isStopped(pids[0]) && isStopped(pids[1]) })
	p.say("fg; exit\n")
	for _, pid := range pids {
		h.eventually("all run again", func() bool { return alive(pid) && !isStopped(pid) })
	}
	for _, pid := range pids {
		h.must(syscall.Kill(pid, syscall.SIGKILL))
	}
	p.await(p.err, "next step")
	if code := h.exitOf(p); code != 0 {
		h.t.Errorf("exit %d: %s", code, p.err)
	}
}

func ctrlZStopsALockedCommand(_ *testing.T, h *home, name string) {
	h.stopsAndResumes(name, "lock locks "+name+" --ttl 1h")
}

func ctrlZStopsAJob(_ *testing.T, h *home, name string) {
	h.queueWithJob(name)
	h.stopsAndResumes(name, "work "+name+" --group g --count 1")
}

func signalEndsAStoppedCommand(t *testing.T, h *home, name string) {
	p := h.start("lock", "locks", name, "--", "sh", "-c", "trap 'exit 9' TERM; echo $$ >stopped.pids; kill -STOP $$; sleep 600")
	command := h.pidsIn("stopped.pids", 1)[0]
	h.eventually("the command has stopped", func() bool { return isStopped(command) })
	p.signal(syscall.SIGTERM)
	if code := h.exitOf(p); code != 9 {
		t.Errorf("exit %d, want 9", code)
	}
}

func lostLockEndsAllDescendants(t *testing.T, h *home, name string) {
	script, started := h.escapingScript(name)
	p := h.start("lock", "locks", name, "--", script)
	pids := started()
	h.ok("del", "locks", name)
	if code := h.exitOf(p); code != 1 {
		t.Errorf("exit %d, want 1", code)
	}
	wantEnded(t, pids)
}

// The TTL is longer than the test's patience, so only SIGTERM can end the job in time.
func signalledLockEndsItsOrphans(t *testing.T, h *home, name string) {
	p := h.start("lock", "locks", name, "--ttl", "1h", "--", "sh", "-c",
		`timeout 600 sh -c 'echo $$ >orphans.pids; exec sleep 600' >/dev/null 2>&1; echo next step`)
	pids := h.pidsIn("orphans.pids", 1)
	p.signal(syscall.SIGTERM)
	if code := h.exitOf(p); code != 143 {
		t.Errorf("exit %d, want 143", code)
	}
	wantEnded(t, pids)
}

func finishedCommandLeavesItsDaemon(t *testing.T, h *home, name string) {
	h.queueWithJob(name)
	const script = "sleep 600 >/dev/null 2>&1 & echo $! >>background.pids"
	h.ok("lock", "locks", name, "--", "sh", "-c", script)
	h.ok("work", name, "--group", "g", "--count", "1", "--", "sh", "-c", script)
	for _, pid := range h.pidsIn("background.pids", 2) {
		if !alive(pid) {
			t.Errorf("the daemon %d has ended", pid)
		}
	}
}

func lockedCommandInheritsDescriptors(_ *testing.T, h *home, name string) {
	p := h.onTerminal("lock locks " + name + ` -- sh -c 'echo got $(cat <&3) $(cat <&5) $(cat <&8)' 3<<<a 5<<<b 8<<<c`)
	p.await(p.err, "got a b c")
	h.exitOf(p)
}

func killedWrapperEndsAllDescendants(t *testing.T, h *home, name string) {
	h.queueWithJob(name)
	for _, args := range [][]string{{"lock", "locks", name}, {"work", name, "--group", "g"}} {
		script, started := h.escapingScript(name + "-" + args[0])
		p := h.start(append(args, "--", script)...)
		pids := started()
		p.signal(syscall.SIGKILL)
		for _, pid := range pids {
			gone(t, pid)
		}
	}
}

func lostClaimEndsAllDescendants(t *testing.T, h *home, name string) {
	h.ok("queue", "create", name)
	h.ok("group", "create", name, "g", "--ack-wait", "3s", "--max-attempts", "1")
	h.ok("push", name, "job")
	script, started := h.escapingScript(name)
	p := h.start("work", name, "--group", "g", "--", script)
	pids := started()
	p.signal(syscall.SIGSTOP)
	h.eventually("the claim has expired", func() bool { return h.ok("deadletter", "list", name, "g", "-o", "json") != "" })
	p.signal(syscall.SIGCONT)
	p.await(p.err, "the claim is lost")
	wantEnded(t, pids)
}

func killedJobLeavesNoProgram(t *testing.T, h *home, name string) {
	h.queueWithJob(name)
	h.ok("work", name, "--group", "g", "--count", "1", "--", "sh", "-c", "sleep 600 >/dev/null 2>&1 & echo $! >work-killed.pids; kill -KILL $$")
	wantEnded(t, h.pidsIn("work-killed.pids", 1))
}

// A job's parent is its keeper. A job that a signal kills loses all processes that are attributed to it.
func jobsShareAKeeperUntilOneLeavesAProcess(t *testing.T, h *home, name string) {
	h.ok("queue", "create", name, "--shards", "1")
	h.ok("group", "create", name, "g", "--max-attempts", "1")
	jobs := slices.Repeat([]string{"true"}, 20)
	jobs = append(jobs, "setsid sleep 600 >/dev/null 2>&1 & echo $! >work-daemon.pids")
	first := len(jobs)
	jobs = append(jobs, "sleep 600 >/dev/null 2>&1 & echo $! >work-leftover.pids; kill -KILL $$", "exit 1", "sleep 0.1")
	if got := h.run(strings.Join(jobs, "\n")+"\n", "push", name, "--lines"); got.code != 0 {
		t.Fatalf("push: %+v", got)
	}
	got := h.run("", "work", name, "--group", "g", "--count", strconv.Itoa(len(jobs)), "--", "sh", "-c", `echo $PPID; eval "$(cat)"`)
	if !alive(h.pidsIn("work-daemon.pids", 1)[0]) {
		t.Error("the daemon of one job has ended with the next job")
	}
	wantEnded(t, h.pidsIn("work-leftover.pids", 1))
	keepers := strings.Fields(got.out)
	if len(keepers) != len(jobs) || strings.Count(got.err, "failed:") != 2 {
		t.Fatalf("got %+v, want all jobs to run, and two to fail", got)
	}
	if keepers[first-1] == keepers[first] || len(slices.Compact(slices.Clone(keepers))) != 2 {
		t.Errorf("the keepers are %v, want one up to the daemon's job, and one after it", keepers)
	}
}

func deathOfAnIdleKeeperFailsNoJob(t *testing.T, h *home, name string) {
	h.queueWithJob(name)
	p := h.start("work", name, "--group", "g", "--count", "2", "--output", "json", "--", "sh", "-c", "echo $PPID >>work-idle.pids")
	p.await(p.out, "}") // the first job's result
	idle := h.pidsIn("work-idle.pids", 1)[0]
	h.must(syscall.Kill(idle, syscall.SIGKILL))
	// Its socket stays open until its last thread has ended.
	h.eventually("the keeper has ended", func() bool {
		threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", idle))
		return !alive(idle) && len(threads) <= 1
	})
	h.ok("push", name, "job")
	if code := h.exitOf(p); code != 0 {
		t.Errorf("exit %d: %s", code, p.err)
	}
	h.pidsIn("work-idle.pids", 2)
}

func promptOfAJobFails(t *testing.T, h *home, name string) {
	h.queueWithJob(name)
	p := h.onTerminal("work " + name + ` --group g --count 1 -- sh -c 'read -r secret </dev/tty'`)
	if h.exitOf(p); !strings.Contains(h.ok("deadletter", "list", name, "g", "-o", "json"), "/dev/tty") {
		t.Errorf("no dead letter names the terminal: %s", p.err)
	}
}

func ctrlCLetsAJobFinish(t *testing.T, h *home, name string) {
	h.queueWithJob(name)
	p := h.onTerminal("work " + name + " --group g --drain 10m -- " + h.script(name, "#!/bin/sh\necho begun; until test -e drained; do sleep 0.05; done"))
	p.await(p.err, "begun")
	p.say(ctrlC)
	p.await(p.err, "waiting for 1 command")
	h.must(os.WriteFile(h.path("drained"), nil, 0o600))
	if code := h.exitOf(p); code != 0 || !strings.Contains(p.err.String(), "1 done, 0 failed") {
		t.Errorf("exit %d: %s", code, p.err)
	}
}

func scriptWithoutInterpreterRuns(t *testing.T, h *home, name string) {
	h.queueWithJob(name)
	script := h.script(name, `echo "$1: $(cat)"`)
	if got := h.run("", "work", name, "--group", "g", "--count", "1", "--", script, "a b"); got.code != 0 || got.out != "a b: job\n" {
		t.Errorf("work: %+v", got)
	}
	if got := h.run("input", "lock", "locks", name, "--", script, "a b"); got.code != 0 || got.out != "a b: input\n" {
		t.Errorf("lock: %+v", got)
	}
}

func foreignProgramUsesNoAttempt(t *testing.T, h *home, name string) {
	h.queueWithJob(name)
	program := h.script(name, "\xcf\xfa\xed\xfe\x0c\x00\x00\x01") // the start of a program for macOS
	if got := h.run("", "work", name, "--group", "g", "--count", "1", "--", program); got.code != 2 || !strings.Contains(got.err, "exec format error") {
		t.Errorf("got %+v, want exit 2 and the cause", got)
	}
	if dead := h.ok("deadletter", "list", name, "g", "-o", "json"); dead != "" {
		t.Errorf("dead letters: %s", dead)
	}
}
