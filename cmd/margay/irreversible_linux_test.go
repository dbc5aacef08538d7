// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// onTerminal types a margay command at a prompt.
func (h *home) onTerminal(line string) *process {
	h.t.Helper()
	return h.atPrompt(`"$margay" ` + line)
}

// atPrompt types a line into an interactive shell, which then exits with the line's status.
func (h *home) atPrompt(line string) *process {
	h.t.Helper()
	p := h.inSession("--norc", "--noediting", "-i")
	p.name = line
	p.say(line + "; exit\n")
	return p
}

// inSession starts bash on a new controlling terminal, which is the process's in and err.
func (h *home) inSession(args ...string) *process {
	h.t.Helper()
	shell := exec.CommandContext(h.t.Context(), "bash", args...)
	shell.Env = append([]string{"margay=" + h.command().Path, "HISTFILE="}, h.env...)
	shell.Dir = h.dir
	shell.SysProcAttr = &unix.SysProcAttr{Setsid: true, Setctty: true}
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	h.must(err)
	h.must(unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	h.must(err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	h.must(err)
	defer terminal.Close()
	p := &process{t: h.t, name: shell.String(), cmd: shell, in: keyboard, err: newRecord(), done: make(chan struct{})}
	p.cmd.Stdin, p.cmd.Stdout, p.cmd.Stderr = terminal, terminal, terminal
	h.must(p.cmd.Start())
	go func() {
		defer close(p.done)
		io.Copy(p.err, keyboard) // ends with the process
		p.cmd.Wait()
	}()
	h.t.Cleanup(func() {
		<-p.done // the test's context has killed it
		keyboard.Close()
	})
	return p
}

// irreversibleHome returns a node, and command lines for it with a part of the loss that each describes.
func irreversibleHome(t *testing.T) (*home, map[string]string) {
	t.Helper()
	h := servedHome(t, "stream create s", "pub s kept --key k", "group create s g", "cache create c --tombstone-retention 1d")
	const logs = "tenants: [{name: default, namespaces: [{name: default, streams: [{name: s, %s}]}]}]"
	h.must(os.WriteFile(h.path("age.yaml"), fmt.Appendf(nil, logs, "max_age: 1s"), 0o600))
	h.must(os.WriteFile(h.path("filter.yaml"), fmt.Appendf(nil, logs, "groups: [{name: g, filter: {keys: x}}]"), 0o600))
	return h, map[string]string{
		"stream delete s":                         "with all its records",
		"stream delete s -o json":                 "with all its records",
		"stream update s --tiered":                "ends gets",
		"stream update s --keep newest":           "every record but the newest",
		"stream update s --max-age 1s":            "older than 1s",
		"stream update s --on-full drop-oldest":   "whenever space runs out",
		"cache update c --tombstone-retention 1s": "the tombstones older than 1s",
		"apply -f age.yaml":                       "older than 1s",
		"apply -f filter.yaml":                    "its new filter",
		"trim s --before latest":                  "of s before latest",
		"group delete s g":                        "its dead letters",
		"group reset s g":                         "the dead letters",
		"group update s g --key x":                "its new filter",
		"group seek s g latest":                   "skips 1 waiting message",
		"del s --all":                             "every key",
		"deadletter discard s g --all":            "every dead letter",
		"queue purge q":                           "all messages",
		"stream cursor-delete s c":                "the position",
		"kafka-group delete g":                    "the offsets",
		"kafka-group reset g latest":              "has not read",
		"audit retention --max-age 1m":            "the audit entries",
	}
}

func TestScriptIsRefusedAnIrreversibleStepWithoutYes(t *testing.T) {
	t.Parallel()
	h, losses := irreversibleHome(t)
	before := h.ok("export")
	for line, loss := range losses {
		// Input that is no terminal is no consent.
		got := h.run("y\n", strings.Fields(line)...)
		if got.code != 2 || !strings.Contains(got.err, loss) || !strings.Contains(got.err, "--yes") {
			t.Errorf("%s: got %+v, want exit 2 with %q and the remedy", line, got, loss)
		}
	}
	if got := h.ok("get", "s", "k", "-o", "raw"); !strings.HasPrefix(got, "kept") || h.ok("export") != before {
		t.Errorf("the refusals have changed the settings, or the value, which is %q", got)
	}
	h.ok("read-only", "on")
	h.wantOutput("read-only off", 2, "both sites accept writes")
	h.wantQuiet("read-only off --yes")
	h.wantQuiet("apply -f age.yaml --yes")
	h.wantQuiet("stream update s --max-age 1h")
}

func TestTerminalIsAskedBeforeAnIrreversibleStep(t *testing.T) {
	t.Parallel()
	h, losses := irreversibleHome(t)
	losses["stream delete s"] = "(records: "
	respond := func(p *process, typed string, want int) {
		t.Helper()
		p.await(p.err, "[y/N]")
		p.say(typed + "\n")
		if got := p.exit(patience); got != want {
			t.Errorf("%s: exit %d, want %d: %s", p.name, got, want, p.err)
		}
	}
	for line, loss := range losses {
		p := h.onTerminal(line)
		p.await(p.err, loss)
		respond(p, "", 4)
	}
	if got := h.ok("get", "s", "k", "-o", "raw"); !strings.HasPrefix(got, "kept") {
		t.Errorf("after the refusals, the value is %q", got)
	}
	for _, line := range []string{"stream update s --max-age 7d --yes", "stream update s --max-age 8d"} {
		if p := h.onTerminal(line); p.exit(patience) != 0 {
			t.Errorf("%s: %s", line, p.err)
		}
	}

	// A script that inherits the terminal is asked too.
	respond(h.inSession("-c", `"$margay" trim s --before latest; exit $?`), "n", 4)

	// Consent covers only the stream that the question described.
	late := h.onTerminal("stream delete s")
	late.await(late.err, "[y/N]")
	respond(h.onTerminal("stream delete s"), "y", 0)
	h.ok("stream", "create", "s")
	respond(late, "y", 4)
	h.ok("stream", "info", "s")
}

func TestQuestionLeavesTheNextLinesToTheShell(t *testing.T) {
	t.Parallel()
	h := servedHome(t)
	manifest := "tenants: [{name: acme}]"
	h.must(os.WriteFile(h.path("m.yaml"), []byte(manifest), 0o600))
	p := h.inSession("--norc", "-i")
	p.say("\"$margay\" apply -f m.yaml\ny\nexit 7\n")
	p.await(p.err, "applied")
	_, _ = io.WriteString(p.in, "exit 8\n") // ends a shell that has lost its line; any other may be gone already
	if code := p.exit(patience); code != 7 {
		t.Errorf("exit %d: %s", code, p.err)
	}
}
