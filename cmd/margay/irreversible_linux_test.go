// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// onTerminal starts a command line on a new terminal, which is the process's in and err.
func (h *home) onTerminal(line string) *process {
	h.t.Helper()
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	h.must(err)
	h.must(unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	h.must(err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	h.must(err)
	defer terminal.Close()
	p := &process{t: h.t, name: line, cmd: h.command(strings.Fields(line)...), in: keyboard, err: newRecord(), done: make(chan struct{})}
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
		"trim s --before latest":        "before latest",
		"group delete s g":              "its dead letters",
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
