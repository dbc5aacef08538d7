// SPDX-License-Identifier: Apache-2.0

package sweep_test

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// The checks of the topic out.
const (
	exactlyOnce = `test "$("$M" sub out --from earliest --end -o raw | xargs)" = "a b c"`
	atLeastOnce = `test "$("$M" sub out --from earliest --end -o raw | sort -u | xargs)" = "a b c"`
)

// sweepCommand returns a sweep whose test publishes three records, and whose scripts find the [worker] as $W.
// `./task test-sweep` runs the tests that call it.
func sweepCommand(t *testing.T, dir string, args ...string) *exec.Cmd {
	t.Helper()
	if os.Getenv("MARGAY_TEST_SWEEP") == "" {
		t.Skip("run ./task test-sweep")
	}
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see the binary
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	margay := os.Getenv("MARGAY_TEST_BINARY")
	args = append([]string{"cluster", "sweep", "--dir", dir, "--setup", `"$M" stream create in --shards 1 && "$M" stream create out --shards 1`}, args...)
	cmd := exec.CommandContext(t.Context(), margay, append(args, "--", "sh", "-c", `for v in a b c; do "$M" pub in $v || exit; done`)...)
	cmd.Env = append(os.Environ(), "M="+margay, "W="+self)
	return cmd
}

func expectTexts(t *testing.T, text string, want ...string) {
	t.Helper()
	for _, part := range want {
		if !strings.Contains(text, part) {
			t.Errorf("want %q in:\n%s", part, text)
		}
	}
}

func TestVerdictsOnKafkaApplications(t *testing.T) {
	t.Parallel()
	const lag = "the Kafka group g had a lag of 2 at the end, unlike in the first trial"
	const failsTwice = `"$M" pub out x; for n in 1 2; do mkdir "$CHAOS_DIR/$n" && { echo no database; exit 1; }; done; exec sleep 600`
	const exits = "app2 exited by itself with 1, 2 times (no database)"
	for _, c := range []struct {
		name, app, fault, check string
		flags                   []string
		want, timeline          []string
	}{
		{name: "idle after a crash", app: `"$W" worker idles-after-crash`, fault: "crash before commit in #2", want: []string{"FAILED", lag}},
		{
			name: "slow start", app: `sleep 12; touch "$CHAOS_DIR/up"; "$W" worker`, flags: []string{"--ready", `test -e "$CHAOS_DIR/up"`},
			fault: "unknown after commit in #2", check: exactlyOnce, want: []string{"1 passed"},
		},
		{name: "slow start without a flag", app: "sleep 3600", check: exactlyOnce, want: []string{"app1 (sleep 3600) had not connected", "--ready"}},
		{
			name: "late join", app: `"$W" worker joins-late`, check: exactlyOnce,
			want: []string{"app1 (\"$W\" worker joins-late) had connected, but had not begun to read", "--ready"},
		},
		{
			name: "failing second application", app: `"$W" worker`, flags: []string{"--app", failsTwice}, fault: "crash after commit in #2",
			want: []string{"in the first trial, " + exits, "note: " + exits, "#2\n        note: app2"},
		},
		{
			name: "fault that is named twice", app: `"$W" worker`, flags: []string{"--at", "crash after commit in"},
			fault: "crash after commit in #1", want: []string{"ok      crash after commit in #1\npassed", "1 passed"},
		},
		{
			// After a timeout, the old epoch gets PRODUCER_FENCED, and its producer may ask for the next.
			name: "refused transaction", app: `"$W" worker transacts`, fault: "refuse before commit out", check: `! cat "$CHAOS_DIR/codes"`,
			want: []string{"codes [90 90 0]"},
		},
		{name: "exit after a crash", app: `"$W" worker quits-after-crash`, fault: "crash before commit in #2", want: []string{"FAILED", lag}},
		{
			name: "own assignment and exit after a crash", app: `"$W" worker assigns quits-after-crash`,
			fault: "crash before commit in #2", want: []string{"FAILED", lag},
		},
		{name: "own assignment", app: `"$W" worker assigns`, fault: "crash before commit in #2", check: atLeastOnce, want: []string{"1 passed"}},
		{
			name: "misspelled operation", app: `"$W" worker`, flags: []string{"--minutes", "0", "--faults", "refuse", "--operations", "commit,publish uot"},
			want: []string{`--operations "publish uot" selects no trial`, "1 passed"},
		},
		{name: "exit after a refused commit", app: `"$W" worker quits-after-error`, fault: "refuse before commit in #2", want: []string{"FAILED", lag}},
		{
			name: "ignored error", app: `"$W" worker ignores-errors`, fault: "refuse before publish out #2", check: atLeastOnce,
			want: []string{"FAILED  refuse before publish out #2: the check exited with 1"},
		},
		{
			name: "no idempotence", app: `"$W" worker not-idempotent`, fault: "unknown after publish out #2", check: exactlyOnce,
			want: []string{"FAILED", "enable.idempotence=true"},
			timeline: []string{
				"joins the group g, and is assigned [in/0]", "after deliver in/0 #1: offset",
				`FAULT: unknown after publish out #2: partition 0, value "b"; stored in partition 0 at offset 1`,
				`value "b"; stored in partition 0 at offset 2`, "has stopped", "the Kafka group g had a lag of 0",
			},
		},
		{name: "idempotence", app: `"$W" worker`, fault: "unknown after publish out #2", check: exactlyOnce, want: []string{"1 passed"}},
		{name: "crash before the first commit", app: `"$W" worker`, fault: "crash before publish out #1", check: exactlyOnce, want: []string{"1 passed"}},
		{name: "late fetch", app: `"$W" worker fetches-late`, fault: "crash after commit in #3", check: exactlyOnce, want: []string{"1 passed"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			args := append([]string{"--app", c.app, "--check", c.check}, c.flags...)
			if c.fault != "" {
				args = append(args, "--at", c.fault)
			}
			output, _ := sweepCommand(t, dir, args...).CombinedOutput() // the output has the verdict
			expectTexts(t, string(output), c.want...)
			timeline, _ := os.ReadFile(filepath.Join(dir, "trial-1", "timeline.txt")) // only a failed trial has one
			expectTexts(t, string(timeline), c.timeline...)
		})
	}
}

// Only a pause while the test runs makes the former leader repeat a number, and no operation shows that work.
func TestSweepFindsAnUnfencedWriteWhoseWorkItCannotSee(t *testing.T) {
	t.Parallel()
	const app = `"$W" worker leads`
	cmd := sweepCommand(t, t.TempDir(), "--setup", `"$M" cache create locks`, "--app", app, "--app", app, "--hold", "6s",
		"--check", `test -z "$(sort "$CHAOS_DIR/numbers" | uniq -d)"`, "--faults", "pause", "--operations", "put", "--minutes", "0", "--fail-fast")
	cmd.Args[len(cmd.Args)-1] = `sleep 1; touch "$CHAOS_DIR/work"; sleep 4` // the test
	output, _ := cmd.CombinedOutput()
	expectTexts(t, string(output), "FAILED  pause after put locks #")
}

func TestForwardedSignalArrivesOnce(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux shows which processes handle a signal")
	}
	// The pause keeps two signals from merging into one.
	const launcher = `trap 'sleep 0.1; kill $!' TERM; "$W" worker counts-signals & wait; wait`
	cmd := sweepCommand(t, t.TempDir(), "--app", launcher, "--check", `test ! -e "$CHAOS_DIR/twice"`, "--at", "crash after commit in")
	output, _ := cmd.CombinedOutput()
	expectTexts(t, string(output), "1 passed")
}

func TestFixedPortReachesTheTapOfItsCaller(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux shows which process holds a connection")
	}
	free := listenBelowEphemeralPorts(t)
	_, port, _ := net.SplitHostPort(free.Addr().String())
	args := []string{
		"--kafka-port", port, "--app", `"$M" sub out`, "--app", fmt.Sprintf(`FIXED_ADDRESS=localhost:%s "$W" worker`, port),
		"--check", atLeastOnce, "--at", "crash after publish out #2 in app 2",
	}
	output, _ := sweepCommand(t, t.TempDir(), args...).CombinedOutput()
	expectTexts(t, string(output), "--kafka-port", "address already in use")
	if err := free.Close(); err != nil {
		t.Fatal(err)
	}
	output, _ = sweepCommand(t, t.TempDir(), args...).CombinedOutput()
	expectTexts(t, string(output), "1 passed")
}

func TestSweepThatEndsEarlyCountsTheRemainingTrials(t *testing.T) {
	t.Parallel()
	// Only the first trial's check passes.
	failing := func(t *testing.T, flags ...string) *exec.Cmd {
		return sweepCommand(t, t.TempDir(), append(flags, "--app", `"$W" worker`, "--check", "mkdir "+filepath.Join(t.TempDir(), "once"),
			"--at", "crash after publish out", "--at", "crash before publish out", "--at", "crash after commit in")...)
	}
	t.Run("first failure", func(t *testing.T) {
		t.Parallel()
		output, _ := failing(t, "--fail-fast").CombinedOutput()
		expectTexts(t, string(output), "1 failed, 0 skipped, 2 never ran (it stopped at its first failure)")
	})
	t.Run("interrupt", func(t *testing.T) {
		t.Parallel()
		cmd := failing(t)
		results, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		var output string
		for lines := bufio.NewScanner(results); lines.Scan(); output += lines.Text() + "\n" {
			if strings.HasPrefix(lines.Text(), "FAILED") {
				_ = cmd.Process.Signal(os.Interrupt) // the output shows whether it has arrived
			}
		}
		_ = cmd.Wait() // it has failed
		expectTexts(t, output, "2 never ran (it was interrupted)")
	})
}

// listenBelowEphemeralPorts listens on a port that Linux gives to no other socket once it is closed.
func listenBelowEphemeralPorts(t *testing.T) net.Listener {
	t.Helper()
	for port := 30000; port < 32768; port++ {
		l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err == nil {
			return l
		}
	}
	t.Fatal("no port is free")
	return nil
}
