// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"errors"
	"flag"
	"io"
	"os/exec"
	"regexp"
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

// releasedFormat returns the highest format version of the released binary, or 0 if that cannot run
// or route to a cluster. Releases before 0.10.0 all print the same version, so it looks for a flag or
// command that each added.
func releasedFormat(t *testing.T) control.Format {
	t.Helper()
	help := func(args ...string) string {
		out, err := exec.CommandContext(within(t), *released, append(args, "--help")...).Output()
		must(t, err)
		return string(out)
	}
	commands := help()
	hasCommand := func(name string) bool { return regexp.MustCompile(`(?m)^\s+` + name + `\s`).MatchString(commands) }
	switch serve := help("serve"); {
	case hasCommand("outbox"):
		return control.FormatThrottles
	case hasCommand("schema"):
		return control.FormatSchemas
	case hasCommand("standby"):
		return control.FormatStandby
	case strings.Contains(serve, "--max-format"):
		return control.FormatTiering
	case strings.Contains(serve, "--join"):
		return control.FormatTransactions
	case strings.Contains(serve, "--kafka-dev"):
		return control.FormatElections
	case hasCommand("broker"):
		return control.FormatBase
	}
	return 0
}

func releasedHasClusters(t *testing.T) bool {
	t.Helper()
	return releasedFormat(t) >= control.FormatBase
}

// releasedHasKafka reports whether the released binary has the Kafka listener. The same release
// added the journal, elections among replicas and usage reports.
func releasedHasKafka(t *testing.T) bool {
	t.Helper()
	return releasedFormat(t) >= control.FormatElections
}

// needReleasedFormat is like [needReleased], for a release that serves at least a format version.
func needReleasedFormat(t *testing.T, least control.Format) control.Format {
	t.Helper()
	needReleased(t)
	format := releasedFormat(t)
	if format < least {
		t.Skipf("the release does not serve format version %d", least)
	}
	return format
}

func needReleasedCluster(t *testing.T) control.Format {
	t.Helper()
	return needReleasedFormat(t, control.FormatBase)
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
	if code := cmd.ProcessState.ExitCode(); code != s.code || s.want != "" && got != s.want {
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
		p := process.Start(t, process.Config{})
		runSteps(t, *released, p, scheme, writeSteps)
		runSteps(t, *released, p, scheme, readSteps)
		awaitFormat(t, p.Control(), control.FormatAutomatic)
	}
}

// A released subscriber would never read added shards, so it must end before they get a record.
func TestReleasedBinarySubscriberEndsWhenShardsAreAdded(t *testing.T) {
	needReleased(t)
	if releasedFormat(t) >= control.FormatTransactions {
		t.Skip("the release follows added shards")
	}
	p := process.Start(t, process.Config{})
	current := func(steps ...step) { runSteps(t, process.Binary(t), p, "margay", steps) }
	current(step{command: "stream create orders"}, step{command: "pub orders a"})
	sub := exec.CommandContext(within(t), *released, "sub", "orders", "--from", "earliest")
	sub.Env = []string{"MARGAY_CONTEXT=" + p.ContextFile(), "MARGAY_OUTPUT=raw"}
	var stderr strings.Builder
	sub.Stderr = &stderr
	out, err := sub.StdoutPipe()
	must(t, errors.Join(err, sub.Start()))
	_, err = io.ReadFull(out, make([]byte, len("a\n")))
	must(t, err)

	current(step{command: "stream update orders --shards 4 --move-keys"})
	if _ = sub.Wait(); sub.ProcessState.ExitCode() != 4 || !strings.Contains(stderr.String(), "shards were added") {
		t.Errorf("the subscriber ended with %v: %s", sub.ProcessState, &stderr)
	}
	runSteps(t, *released, p, "margay", []step{{command: "pub orders b", code: 4}, {command: "sub orders --end", code: 4}})
	current(step{command: "sub orders --from earliest --end", want: "a"})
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
	needReleasedCluster(t)
	for _, binaries := range [][2]string{{*released, process.Binary(t)}, {process.Binary(t), *released}} {
		c := cluster.Start(t, cluster.Config{Binary: binaries[0]})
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

// A client from before clusters knows nothing of routing. A cluster forwards its publishes, and
// tells it to upgrade for anything else that the contacted broker does not lead.
func TestReleasedBinaryPublishesToCluster(t *testing.T) {
	needReleased(t)
	c := cluster.Start(t, cluster.Config{})
	via := func(broker string, s step) string {
		return s.run(t, *released, c.ContextFile(), c.Process(broker).Address)
	}
	via("b1", step{command: "stream create orders"})
	leader := c.Leader("orders", 0)
	var follower string
	for _, broker := range c.Brokers() {
		via(broker, step{command: "pub orders " + broker})
		if broker != leader {
			follower = broker
		}
	}
	const read = "sub orders --from earliest --end"
	if releasedHasClusters(t) {
		via(follower, step{command: read, want: "b1 b2 b3"})
	} else if message := via(follower, step{command: read, code: 4}); !strings.Contains(message, "upgrade") {
		t.Errorf("the refusal has no upgrade hint: %s", message)
	}
	c.Kill(leader)
	via(follower, step{command: "pub orders after"})
	via(c.Await("orders", local.LedWithout(leader))[0].Leader, step{command: read, want: "b1 b2 b3 after"})
}
