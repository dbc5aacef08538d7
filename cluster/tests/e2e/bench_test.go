// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"margay.dev/cluster/load"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

func benchResult(t *testing.T, out string) load.Result {
	t.Helper()
	var r load.Result
	if err := json.Unmarshal([]byte(out), &r); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return r
}

// A bench of a running node deletes the streams that it creates, keeps one that it is given, and
// reports complete runs.
func TestBenchOfANode(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{})
	create(t, p, control.StreamSpec{Name: "mine", Shards: new(2)})
	for args, deliveries := range map[string]int64{
		"pub --messages 500 --clients 2 --shards 3":                     500,
		"pub mine --messages 300 --ack leader":                          300,
		"latency --messages 200 --rate 2000":                            200,
		"pub --messages 200 --transport tls --in-flight 1 --clients 3":  200,
		"sub --messages 400 --subscribers 2":                            800,
		"fanout --messages 100 --subscribers 6 --connections 2":         600,
		"fanout --messages 100 --storage memory --size 4096 --rate 500": 100,
	} {
		fields := append([]string{"bench"}, strings.Fields(args)...)
		if !strings.HasPrefix(args, "sub") {
			fields = append(fields, "--warmup", "0s")
		}
		r := benchResult(t, p.Must(nil, append(fields, "--json", "--timeout", "1m")...))
		if r.Messages != deliveries || r.Errors != 0 || r.Missing != 0 || r.Server != nil {
			t.Errorf("margay bench %s: %+v, want %d messages and no server details", args, r, deliveries)
		}
	}
	cc := p.Context()
	l, err := p.Control().Streams(within(t), cc.Tenant, cc.Namespace, "", 0)
	if err != nil || len(l.Items) != 1 || l.Items[0].Name != "mine" {
		t.Errorf("streams after the run = %+v, %v; want only \"mine\"", l.Items, err)
	}
	if r := p.Command(nil, "bench", "pub", "nothing"); r.Code != 5 || !strings.Contains(r.Stderr, "stream create") {
		t.Errorf("bench on a missing stream: %+v, want exit 5 and a remedy", r)
	}
}

func TestBenchRefusesALogWhoseDataItCouldDelete(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{})
	for _, args := range []string{
		"queue create waiting", "push waiting job",
		"queue create served", "group create served g",
		"queue create scheduled", "schedule create scheduled s tick --every 24h",
		"stream create limited --max-bytes 1MiB", "pub limited record",
		"queue create spare", "bench work spare --messages 10 --timeout 1m",
		"stream create endless", "pub endless record",
	} {
		p.Must(nil, strings.Fields(args)...)
	}
	for _, args := range []string{"work waiting", "handle waiting", "work served", "work scheduled", "pub limited", "pub endless"} {
		r := p.Command(nil, strings.Fields("bench "+args+" --messages 10")...)
		if r.Code == 0 || !strings.Contains(r.Stderr, "is in use") {
			t.Errorf("margay bench %s: %+v, want a refusal", args, r)
		}
	}
}

// ownBench is an unstarted `margay bench pub` that runs its own node below dir.
type ownBench struct {
	cmd       *exec.Cmd
	dir       string
	out, errs bytes.Buffer
}

func newOwnBench(t *testing.T, args ...string) *ownBench {
	t.Helper()
	b := &ownBench{dir: t.TempDir()}
	b.cmd = exec.CommandContext(within(t), process.Binary(t), append([]string{"bench", "pub", "--dir", b.dir, "--warmup", "0s", "--timeout", "1m"}, args...)...)
	b.cmd.Env = append(os.Environ(), "MARGAY_CONTEXT=", "MARGAY_ADDRESS=")
	b.cmd.Stdout, b.cmd.Stderr, b.cmd.WaitDelay = &b.out, &b.errs, time.Second
	return b
}

// busy starts it and waits until messages are stored.
func (b *ownBench) busy(t *testing.T) {
	t.Helper()
	if err := b.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	await.True(t, "messages to be stored", func() bool {
		segments, err := filepath.Glob(filepath.Join(b.dir, "*", "data", "shards", "*", "*", "*.seg"))
		if err != nil || len(segments) == 0 {
			return false
		}
		info, err := os.Stat(segments[0])
		return err == nil && info.Size() > 20_000
	})
}

func (b *ownBench) leftNothing(t *testing.T) {
	t.Helper()
	if left, err := os.ReadDir(b.dir); err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// A bench without a node starts its own, reports its resource use, and removes it.
func TestBenchStartsItsOwnNode(t *testing.T) {
	t.Parallel()
	b := newOwnBench(t, "--messages", "1000")
	if err := b.cmd.Run(); err != nil || !strings.Contains(b.out.String(), "1,000 acknowledged") || !strings.Contains(b.out.String(), "CPU       server") {
		t.Errorf("%v: %s%s", err, &b.out, &b.errs)
	}
	b.leftNothing(t)
}

// Ctrl-C ends a bench with its partial results.
func TestInterruptedBench(t *testing.T) {
	t.Parallel()
	b := newOwnBench(t, "--duration", "1h", "--json")
	b.busy(t)
	if err := b.cmd.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if err := b.cmd.Wait(); err != nil {
		t.Fatalf("%v: %s%s", err, &b.out, &b.errs)
	}
	if r := benchResult(t, b.out.String()); !r.Interrupted || r.Messages == 0 || r.Missing != 0 || r.Server == nil || r.Server.RSS == 0 {
		t.Errorf("%+v", r)
	}
	b.leftNothing(t)
}

// A bench fails if its node dies.
func TestBenchWhoseNodeDies(t *testing.T) {
	t.Parallel()
	b := newOwnBench(t, "--duration", "1h")
	b.busy(t)
	locks, err := filepath.Glob(filepath.Join(b.dir, "*", "data", "LOCK"))
	if err != nil || len(locks) != 1 {
		t.Fatalf("lock files = %v, %v; want exactly one", locks, err)
	}
	text, err := os.ReadFile(locks[0])
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil || pid == b.cmd.Process.Pid {
		t.Fatalf("process %q: %v", text, err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if err := b.cmd.Wait(); err == nil || b.out.Len() > 0 || !strings.Contains(b.errs.String(), "exited unexpectedly") {
		t.Errorf("got %v: %s%s; want an error about the node's exit, and no results", err, &b.out, &b.errs)
	}
	b.leftNothing(t)
}
