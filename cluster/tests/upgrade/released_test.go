// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"errors"
	"flag"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

var released = flag.String("released", "", "path of the released margay binary; `./task compat` builds it")

func TestMain(m *testing.M) { process.Main(m) }

// needReleased skips a test without the released binary, and otherwise runs it in parallel.
func needReleased(t *testing.T) {
	t.Helper()
	if *released == "" {
		t.Skip("needs the released binary: run ./task compat")
	}
	t.Parallel()
}

// heldSetting gives a new node or cluster of this tree the release's format version. Only then does it serve the
// release's programs, and can it go back.
const heldSetting = "max_format=9"

// startHeld starts a single node of this tree with [heldSetting].
func startHeld(t *testing.T) *process.Process {
	t.Helper()
	return process.Start(t, process.Config{Args: []string{"--set", heldSetting}})
}

// step is a command and its expected result. Output is compared only if want is set.
type step struct {
	command, stdin, want string
	code                 int
}

// run runs the step and returns its standard error.
func (s step) run(t *testing.T, binary, contextFile, address string) string {
	t.Helper()
	cmd := exec.CommandContext(within(t), binary, strings.Fields(s.command)...)
	cmd.Env = []string{
		"MARGAY_CONTEXT=" + contextFile, "MARGAY_ADDRESS=" + address, "MARGAY_OUTPUT=raw", "MARGAY_TIMEOUT=1m",
	}
	var stderr strings.Builder
	cmd.Stdin, cmd.Stderr = strings.NewReader(s.stdin), &stderr
	out, err := cmd.Output()
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		t.Fatal(err)
	}
	got := strings.Join(strings.Fields(string(out)), " ")
	if code := cmd.ProcessState.ExitCode(); code != s.code || (s.want != "" && got != s.want) {
		t.Fatalf("margay %s: exit %d, output %q; want %d, %q\n%s", s.command, code, got, s.code, s.want, &stderr)
	}
	return stderr.String()
}

var writeSteps = []step{
	{command: "stream create orders"},
	{command: "pub orders --lines", stdin: "a\nb\nc\n"},
	{command: "sub orders --durable reports --from earliest --end", want: "a b c"},
	{command: "cache create flags --shards 2"},
	{command: "put flags colour red"},
	{command: "put flags size large"},
	{command: "del flags size"},
	{command: "incr flags hits 5", want: "5"},
	{command: "queue create jobs"},
	{command: "group create jobs workers"},
	{command: "push jobs one"},
	{command: "consume jobs --group workers --ack --count 1", want: "one"},
	{command: "push jobs two"},
}

var readSteps = []step{
	{command: "pub orders d"},
	{command: "sub orders --from earliest --end", want: "a b c d"},
	{command: "sub orders --durable reports --end", want: "d"},
	{command: "stream list", want: "orders"},
	{command: "stream info orders"},
	{command: "get flags colour", want: "red"},
	{command: "get flags size", code: 5},
	{command: "put flags colour blue --if-absent", code: 4},
	{command: "incr flags hits 2", want: "7"},
	{command: "cache keys flags"},
	{command: "consume jobs --group workers --ack --count 1", want: "two"},
	{command: "group info jobs workers"},
	{command: "status"},
	{command: "stream delete orders --yes"},
	{command: "pub orders e", code: 5},
}

func runSteps(t *testing.T, binary string, p *process.Process, scheme string, steps []step) {
	t.Helper()
	for _, s := range steps {
		s.run(t, binary, p.ContextFile(), scheme+"://"+p.Address())
	}
}

func TestReleasedBinaryDrivesServe(t *testing.T) {
	needReleased(t)
	for _, scheme := range []string{"margay", "margay+tls"} {
		p := startHeld(t)
		runSteps(t, *released, p, scheme, writeSteps)
		runSteps(t, *released, p, scheme, readSteps)
		awaitFormat(t, p.Control(), control.FormatMinimum)
	}
}

func TestReleasedBinaryServesCurrentClient(t *testing.T) {
	needReleased(t)
	p := process.Start(t, process.Config{Binary: *released})
	runSteps(t, process.Binary(t), p, "margay", writeSteps)
	runSteps(t, process.Binary(t), p, "margay", readSteps)
}

func TestReleasedBinaryDataOpensAfterCrash(t *testing.T) {
	needReleased(t)
	old := process.Start(t, process.Config{Binary: *released})
	runSteps(t, *released, old, "margay", writeSteps)
	old.Kill()
	runSteps(t, *released, process.Start(t, process.Config{Data: old.Data()}), "margay", readSteps)
}

func TestReleasedBinaryMixesWithCurrentInCluster(t *testing.T) {
	needReleased(t)
	for _, binaries := range [][2]string{{*released, process.Binary(t)}, {process.Binary(t), *released}} {
		c := cluster.Start(t, cluster.Config{Binary: binaries[0], Settings: []string{heldSetting}})
		for _, s := range slices.Concat(writeSteps, readSteps) {
			if s.command == "status" { // it fails while a replica catches up
				c.Await("orders", local.Online)
				c.Await("flags", local.Online)
				c.Await("jobs", local.Online)
			}
			s.run(t, binaries[1], c.ContextFile(), "")
		}
		must(t, c.Down())
	}
}
