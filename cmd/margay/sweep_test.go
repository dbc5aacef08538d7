// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"margay.dev/cluster/sweep"
)

// newSweepHome returns a home in which scripts find this binary as $M.
func newSweepHome(t *testing.T) *home {
	h := newHome(t)
	h.env = append(h.env, "M="+h.command().Path)
	return h
}

func TestSweepNamesTheFaultThatBreaksAnApplication(t *testing.T) {
	t.Parallel()
	h := newSweepHome(t)
	// It notes its publish only afterwards, so a crash in between repeats it.
	const app = `test -e "$CHAOS_DIR/sent" || { "$M" pub audit hello && touch "$CHAOS_DIR/sent"; }`
	got := h.run("", "cluster", "sweep", "-o", "json", "--junit", "r.xml", "--setup", `"$M" stream create audit`, "--app", app,
		"--check", `n=$("$M" sub audit --from earliest --end -o raw | wc -l); echo "<$((n)) records>"; test $n = 1`,
		"--at", "crash before publish audit", "--at", "crash after publish audit", "--at", "crash after publish audit #2",
		"--", "sh", "-c", `until test -e "$CHAOS_DIR/sent"; do sleep 0.1; done`)
	r := objects[sweep.Report](t, got.out)[0]
	var verdicts []string
	for _, trial := range r.Trials {
		verdicts = append(verdicts, trial.Verdict+" "+trial.Output)
	}
	if want := "passed ,failed <2 records>,skipped "; got.code != 1 || strings.Join(verdicts, ",") != want {
		t.Fatalf("got %+v, want exit 1 and %q", got, want)
	}
	if !strings.Contains(got.out, `--at 'crash after publish audit #1' --setup`) {
		t.Errorf("the command to repeat does not name the fault: %s", got.out)
	}
	if kept, err := os.ReadDir(r.Dir); len(kept) != 1 {
		t.Errorf("kept %v, %v; want the failed trial", kept, err)
	}
	if text, err := os.ReadFile(h.path("r.xml")); !strings.Contains(string(text), `tests="3" failures="1" errors="0" skipped="1"`) ||
		!strings.Contains(string(text), "&lt;2 records&gt;") {
		t.Errorf("JUnit: %v\n%s", err, text)
	}
}

func TestSweepNeedsATestThatPassesAndHasOperations(t *testing.T) {
	t.Parallel()
	h := newSweepHome(t)
	for script, want := range map[string]string{"echo broken; exit 3": "the test exited with 3", "true": "no operation"} {
		if got := h.run("", "cluster", "sweep", "--", "sh", "-c", script); got.code != 4 || !strings.Contains(got.err, want) {
			t.Errorf("%s: got %+v, want exit 4 and %q", script, got, want)
		}
	}
}

// The other application works, so the sweep could pass without the misspelled one.
func TestSweepRefusesAnApplicationThatCannotStart(t *testing.T) {
	t.Parallel()
	h := newSweepHome(t)
	got := h.run("", "cluster", "sweep", "--at", "unknown before publish audit", "--setup", `"$M" stream create audit`,
		"--app", `"$M" pub audit hello`, "--app", "./missing", "--", "true")
	if got.code != 4 || !strings.Contains(got.err, "app2 exited with 127, and never connected") || !strings.Contains(got.err, "./missing") {
		t.Errorf("got %+v, want exit 4 and the shell's message", got)
	}
}

func TestSweepLeavesNoProcessBehind(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only on Linux does a keeper find a process that has left its group")
	}
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGKILL} {
		t.Run(signal.String(), func(t *testing.T) {
			t.Parallel()
			h := newSweepHome(t)
			// A daemon that is stopped, an application that ignores SIGTERM, and its keeper.
			const app = `trap '' TERM; (setsid sleep 3600 & kill -STOP $!; echo $! $$ $PPID >pids.new); mv pids.new pids; sleep 3600`
			p := h.start("cluster", "sweep", "--app", app, "--", "sleep", "3600")
			var pids []byte
			for late := time.Now().Add(patience); len(pids) == 0 && time.Now().Before(late); time.Sleep(10 * time.Millisecond) {
				pids, _ = os.ReadFile(h.path("pids"))
			}
			p.signal(signal)
			p.exit(patience)
			if len(strings.Fields(string(pids))) != 3 {
				t.Fatalf("the application wrote %q", pids)
			}
			for text := range strings.FieldsSeq(string(pids)) {
				pid, _ := strconv.Atoi(text)
				gone(t, pid)
			}
		})
	}
}

func TestSweepRefusesBadInput(t *testing.T) {
	h := newHome(t)
	for _, args := range []string{
		"", "true", "--|./missing", "--minutes|NaN|--|true", "--minutes|121|--|true", "--hold|-1s|--|true", "--app| |--|true",
		"--set|listen=:1|--|true", "--dir|/|--|true", "--junit|missing/r.xml|--|true",
		"--at|crash after put k|--|true", "--at|delay before put k|--|true", "--at|unknown after ack q|--|true",
		"--at|delay after put k #0|--|true", "--at|delay after put k/1|--|true", "--app|true|--at|crash at 1s in app 2|--|true",
		"--faults|kill|--|true", "--faults|crash|--|true", "--operations|fetch|--|true", "--ready|true|--|true",
		"--max-outage|-1s|--|true", "--faults|outage|--|true", "--app|true|--at|outage before put k|--|true",
		"--kafka-port|65536|--|true", "--faults|delay|--at|delay after put k|--|true", "--at|refuse before put k|--|true",
	} {
		if got := h.run("", strings.FieldsFunc("cluster|sweep|"+args, func(r rune) bool { return r == '|' })...); got.code != 2 {
			t.Errorf("%s: got %+v, want exit 2", args, got)
		}
	}
	untouched(t, h)
}
