// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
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

func TestTerminalIsAskedBeforeAnIrreversibleStep(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "stream create s", "pub s kept --key k", "group create s g")
	respond := func(p *process, typed string, want int) {
		t.Helper()
		p.await(p.err, "[y/N]")
		p.say(typed + "\n")
		if got := p.exit(patience); got != want {
			t.Errorf("%s: exit %d, want %d: %s", p.name, got, want, p.err)
		}
	}
	for line, loss := range map[string]string{
		"stream delete s":               "(records: ",
		"stream update s --tiered":      "ends gets",
		"stream update s --keep newest": "every record but the newest",
		"stream update s --max-age 1s":  "older than 1s",
		"trim s --before latest":        "of s before latest",
		"group delete s g":              "its dead letters",
		"group seek s g latest":         "skips 1 waiting message",
		"del s --all":                   "every key",
		"deadletter discard s g --all":  "every dead letter",
		"stream cursor-delete s c":      "the position",
		"kafka-group delete g":          "the offsets",
	} {
		p := h.onTerminal(line)
		p.await(p.err, loss)
		respond(p, "", 4)
	}
	if got := h.ok("get", "s", "k", "-o", "raw"); !strings.HasPrefix(got, "kept") {
		t.Errorf("after the refusals, the value is %q", got)
	}
	for _, line := range []string{"stream update s --max-age 7d --yes", "stream update s --max-age 8d", "stream update s --max-age 6d -o json"} {
		if p := h.onTerminal(line); p.exit(patience) != 0 {
			t.Errorf("%s: %s", line, p.err)
		}
	}

	// Consent covers only the stream that the question described.
	late := h.onTerminal("stream delete s")
	late.await(late.err, "[y/N]")
	respond(h.onTerminal("stream delete s"), "y", 0)
	h.ok("stream", "create", "s")
	respond(late, "y", 4)
	h.ok("stream", "info", "s")
}

func TestScriptOnATerminalIsWarnedAndNotAsked(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "stream create s")
	const trim = `"$margay" trim s --before latest`
	wantWarning := func(p *process) {
		t.Helper()
		p.await(p.err, "permanently")
		if !strings.Contains(p.err.String(), "warning: this") || p.exit(patience) != 0 {
			t.Errorf("%s: %s", p.name, p.err)
		}
	}
	for name, script := range map[string]string{"plain": trim, "exec": "exec " + trim, "job-control": "set -m\n" + trim} {
		h.must(os.WriteFile(filepath.Join(h.dir, name), []byte(script+"\n"), 0o600))
		wantWarning(h.atPrompt("sh " + name))
		wantWarning(h.atPrompt("bash " + name))
	}
	wantWarning(h.inSession("-c", trim)) // as with ssh -t
}

// The script arrives at once, as with `ssh -tt host < script`.
func TestScriptThatIsFedToAPromptRunsEveryLine(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "stream create s", "stream create kept")
	p := h.inSession("--norc", "-i")
	p.say("\"$margay\" stream delete s\n\"$margay\" stream create next\nexit\n")
	p.await(p.err, "permanently")
	if strings.Contains(p.err.String(), "[y/N]") || p.exit(patience) != 0 {
		t.Fatalf("the terminal shows %s", p.err)
	}
	if got := strings.Fields(h.ok("stream", "list", "-o", "raw")); len(got) != 2 || !strings.HasSuffix(got[1], "next") {
		t.Errorf("the streams are %q", got)
	}

	// A second Enter is no script.
	p = h.inSession("--norc", "-i")
	p.say("\"$margay\" stream delete kept; exit\n\n")
	if code := p.exit(patience); code != 4 {
		t.Errorf("exit %d: %s", code, p.err)
	}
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
