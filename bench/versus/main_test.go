// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/bench/internal/probe"
	"margay.dev/bench/internal/report"
	"margay.dev/bench/internal/rounds"
	"margay.dev/bench/internal/systems"
	"margay.dev/bench/internal/table"
)

// fake stands in for every program of a comparison. As a server it waits for its input to end, and
// as a driver it prints a fixed result.
const fake = `#!/bin/sh
case "$1" in
serve) echo '{"addr":"127.0.0.1:7","pid":'$$'}'; while read line; do :; done;;
*) echo '{"system":"fake 1.0","spec":{"workload":"pub"},"messages":1000,"bytes":128000,"seconds":0.5,"rate":2000,
"latency":{"of":"ack from sent","p50_us":10,"p99_us":20},"client_cpu_us_per_message":1.5,
"server":{"pid":1,"cpu_us_per_message":2.5,"rss_bytes":1000000},"bytes_per_connection":5000,"rss_bytes":20000000,"fill_rate":500000,"open_stopped_seconds":1,"open_killed_seconds":2,"index_bytes_per_key":100,"disk_ratio":2,
"list_cpu_seconds":1,"list_cpu_ratio":10,"deleted_records":5,"reclaim_p99_ratio":1,"expiry_p99_ratio":1,
"delayed_cpu_percent":0.1,"delayed_bytes_per_message":50,"open_seconds":1,"late_p99_ms":5,"group_bytes":1000,"groups_cpu_percent":0.1,"ranges_ratio":1,"work_rate":100000,"fetched_per_produced":1.1,
"quiet_median_seconds":0.001,"median_seconds":0.002,"replay_rate":5e6,"alone_replay_rate":4e6,"disk_per_byte":1.2,"stored_per_byte":1.1,
"failover_median_seconds":2,"failover_max_seconds":3,"led_again_seconds":4,"idle_cpu_percent":1,"create_cpu_ratio":10,
"longest_stall_seconds":0.1,"rebuild_mb_per_second":70,"raw_mb_per_second":100,"p99_seconds":0.02,"quiet_p99_seconds":0.01,
"tiered_rate":95,"acknowledged_rate":97,"plain_rate":100,"cold_mb_per_second":80,"download_mb_per_second":100,"plain_mb_per_second":90,
"client_heap_bytes":1000000,"rss_ratio":1,"tenth_rss_bytes":20000000,"copied_bytes":1000,"local_bytes":1000,
"storage":{"bytes_per_second":95e6},"bare":{"bytes_per_second":100e6}}';;
esac
`

// comparisonOfFakes returns a complete run that measures nothing.
func comparisonOfFakes(t *testing.T, only string, rounds int) *comparison {
	t.Helper()
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for _, name := range []string{"margay", "limits", "driver", "keys", "queues", "replicated", "kafka", "processor", "nats", "redis", "etcd", "rabbitmq", "unshare"} {
		script := fake
		if name == "redis" {
			script = "#!/bin/sh\necho 'redis-server is not installed' >&2\nexit 69\n"
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	rows, err := choose(planner{Binaries: systems.Binaries(dir), duration: "1s", warmup: "1s", quick: true}.plan(), only, true)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range rows {
		for i := range r.cells {
			r.cells[i].job.Node = false // there are no metrics to read
		}
	}
	return &comparison{
		rounds: rounds, data: t.TempDir(), duration: time.Second, binaries: dir,
		root: dir, rows: rows, missing: map[string]string{"etcd": "does not build"},
		say:   t.Logf,
		probe: func() (probe.Reading, error) { return probe.Reading{CPU: 1, Flush: 1, Ping: 1}, nil },
	}
}

func TestEveryRowIsMeasured(t *testing.T) {
	c := comparisonOfFakes(t, "", 1)
	r, err := c.run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range r.Rows {
		for _, m := range s.Measured {
			if _, extra, shown := strings.Cut(m.ID, "#"); shown && (extra == recordsPerFlush || extra == allocsPerRecord || extra == allocsPerBatch) {
				continue // from a node's metrics
			}
			left := m.N == 0 && (strings.Contains(m.Missing, "redis-server is not installed") || strings.Contains(m.Missing, "does not build"))
			if m.N != 1 && !left {
				t.Errorf("%s: %d samples, %s", m.ID, m.N, m.Missing)
			}
			onRedis := strings.HasPrefix(m.System, "Redis") || strings.HasPrefix(m.System, "BullMQ")
			if peer := onRedis || strings.HasPrefix(m.System, "etcd"); peer != left {
				t.Errorf("%s: left out %v", m.ID, left)
			}
		}
		for _, o := range s.Outcomes {
			ofNode := o.Of.Extra == recordsPerFlush || o.Of.Extra == allocsPerRecord
			against := o.Claim.Against.Cell
			left := strings.Contains(against, "redis") || strings.Contains(against, "bullmq") || strings.Contains(against, "etcd")
			if o.Verdict == table.Open && !ofNode && !left {
				t.Errorf("%s: claim %s has no verdict", s.ID, o.Claim.What)
			}
		}
	}
	if len(r.Log.Faults) != 0 {
		t.Errorf("faults: %+v", r.Log.Faults)
	}
	if left, err := os.ReadDir(c.data); err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	var text, page bytes.Buffer
	if err := errors.Join(r.Text(&text), r.Page(&page)); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{c.root, c.data} {
		if strings.Contains(text.String()+page.String(), dir) {
			t.Errorf("the report names %s, a path of this machine", dir)
		}
	}
}

func TestOnlyRowsWithAClusterNameTheTransportBetweenBrokers(t *testing.T) {
	for _, r := range (planner{Binaries: "bin"}).plan() {
		for _, c := range r.Comparisons {
			serve := r.cells[0].job.Serve
			clustered := serve != nil && strings.HasSuffix(serve("d").Argv[0], "replicated")
			if clustered != (c.Brokers != "") {
				t.Errorf("%s: between brokers %q, but clustered is %t", r.ID, c.Brokers, clustered)
			}
		}
	}
}

func TestKafkaRowsCompareWithBaselineAndClusterInOneRun(t *testing.T) {
	p := planner{Binaries: "bin", kafkaBrokers: "127.0.0.1:9092"}
	rows, err := choose(p.plan(), "kafka-linger", false)
	if err != nil {
		t.Fatal(err)
	}
	r := p.againstBaseline(rows, "old")[0]
	want := map[string]string{
		"kafka-linger/margay-kafka":               "-margay bin/margay -dir d/data -linger 5ms",
		"kafka-linger/margay-kafka-baseline":      "-margay old -dir d/data -linger 5ms",
		"kafka-linger/margay-kafka-quic":          "-margay bin/margay -dir d/data -linger 5ms -set cluster.peer_transport=quic",
		"kafka-linger/margay-kafka-quic-baseline": "-margay old -dir d/data -linger 5ms -set cluster.peer_transport=quic",
		"kafka-linger/kafka":                      "-brokers 127.0.0.1:9092 -linger 5ms",
	}
	if len(r.cells) != len(want) || len(r.Claims) != 3 {
		t.Fatalf("cells %+v, claims %+v", r.Cells, r.Claims)
	}
	for _, c := range r.cells {
		got := strings.Join(c.job.Drive("d", nil).Argv, " ")
		if want[c.ID] == "" || !strings.HasSuffix(got, want[c.ID]) || c.job.Serve != nil {
			t.Errorf("%s runs %s", c.ID, got)
		}
	}
}

// Every claim refers to cells of its own row or an earlier one.
func TestClaimsNameCells(t *testing.T) {
	known := map[string]bool{}
	ids := map[string]bool{}
	for _, r := range (planner{}).plan() {
		if ids[r.ID] {
			t.Errorf("two rows are %s", r.ID)
		}
		ids[r.ID] = true
		for _, c := range r.Cells {
			if known[c.ID] || c.Unit == "" || c.System == "" {
				t.Errorf("cell %s is a duplicate, or lacks a unit or a system", c.ID)
			}
			known[c.ID] = true
		}
		for _, c := range r.Claims {
			names := []string{c.Against.Cell, c.Plus.Cell}
			for _, o := range c.Of {
				names = append(names, o.Cell)
			}
			for _, n := range names {
				if n != "" && !known[n] {
					t.Errorf("%s: %s refers to unknown cell %s", r.ID, c.What, n)
				}
			}
			if (c.AtLeast == 0) == (c.AtMost == 0) || (c.Number == 0) == (c.Against.Cell == "") {
				t.Errorf("%s: %s: want one target, and one thing to compare with", r.ID, c.What)
			}
		}
	}
}

func TestChoose(t *testing.T) {
	for only, want := range map[string][]string{
		"fanout-10":       {"fanout-10"},
		"fanout":          {"fanout-10", "fanout-100", "fanout-own", "fanout-1000"},
		"allocations":     {"publish-128", "allocations"},
		"replay-4k/js":    {"replay-4k"},
		"lane, publish-1": {"publish-1", "lane"},
	} {
		rows, err := choose((planner{}).plan(), only, true)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, r := range rows {
			got = append(got, r.ID)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q selects %v, want %v", only, got, want)
		}
	}
	if _, err := choose((planner{}).plan(), "lane,nonsense", false); err == nil {
		t.Error("an unknown row was accepted, want an error")
	}
}

func TestFailuresAreReported(t *testing.T) {
	c := comparisonOfFakes(t, "storage", 3)
	if err := os.WriteFile(filepath.Join(c.binaries, "margay"), []byte("#!/bin/sh\necho 'disk on fire' >&2; exit 1\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := c.run(t.Context()); err == nil {
		t.Error("a run that measured nothing succeeded, want an error")
	}
	m := &measurer{root: c.root, binaries: c.binaries, data: c.data, cells: map[string]cell{"x": c.rows[0].cells[0]}}
	_, err := m.measure(t.Context(), "x")
	if err == nil || !strings.Contains(err.Error(), "disk on fire") || errors.Is(err, rounds.ErrMissing) || strings.Contains(err.Error(), c.data) {
		t.Errorf("error %v", err)
	}
	lost := `#!/bin/sh` + "\n" + `echo '{"rate":5,"errors":3,"first_error":"no room"}'` + "\n"
	if err := os.WriteFile(filepath.Join(c.binaries, "margay"), []byte(lost), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := m.measure(t.Context(), "x"); err == nil || !strings.Contains(err.Error(), "no room") {
		t.Errorf("measure with failed messages = %v, want their error", err)
	}
}

func TestCellWithoutItsDriverIsLeftOut(t *testing.T) {
	c := comparisonOfFakes(t, "queue-calls-1", 1)
	script := strings.Replace(fake, "*) echo", "bullmq) echo 'no BullMQ' >&2; exit 69;;\n*) echo", 1)
	if err := os.WriteFile(filepath.Join(c.binaries, "redis"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	r, err := c.run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Log.Faults) != 0 || !strings.Contains(r.Log.Missing["queue-calls-1/bullmq"], "no BullMQ") {
		t.Errorf("faults %v, missing %v", r.Log.Faults, r.Log.Missing)
	}
}

func TestCtrlCLeavesNothing(t *testing.T) {
	c := comparisonOfFakes(t, "publish-1k", 3)
	ctx, cancel := context.WithCancel(t.Context())
	n := 0
	c.probe = func() (probe.Reading, error) {
		if n++; n == 12 {
			cancel()
		}
		return probe.Reading{CPU: 1, Flush: 1, Ping: 1}, nil
	}
	r, err := c.run(ctx)
	if !errors.Is(err, context.Canceled) || r == nil || len(r.Log.Records) == 0 {
		t.Errorf("report %v, error %v", r, err)
	}
	if left, err := os.ReadDir(c.data); err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// A page links to its guide from any output directory.
func TestGuide(t *testing.T) {
	root := t.TempDir()
	for out, want := range map[string]string{
		"docs/benchmarks":        "README.md",
		"docs/benchmarks/queues": "../README.md",
		"docs":                   "benchmarks/README.md",
		"bin/a/b":                "../../../docs/benchmarks/README.md",
	} {
		if got := guide(root, filepath.Join(root, out)); got != want {
			t.Errorf("%s: %s: want %s", out, got, want)
		}
	}
	if got := guide(root, ""); got != "README.md" {
		t.Errorf("none: %s", got)
	}
}

func TestFlags(t *testing.T) {
	o, err := parse([]string{"-quick", "-rounds", "7"}, io.Discard)
	if err != nil || o.rounds != 1 || o.duration > time.Second {
		t.Errorf("%+v, %v", o, err)
	}
	for _, args := range [][]string{{"-rounds", "0"}, {"publish"}, {"-duration", "-1s"}, {"-nonsense"}} {
		if _, err := parse(args, io.Discard); err == nil {
			t.Errorf("arguments %v were accepted, want an error", args)
		}
	}
	var out bytes.Buffer
	if err := run(t.Context(), []string{"-list", "-only", "storage"}, &out, io.Discard); err != nil || !strings.Contains(out.String(), "storage/margay") {
		t.Errorf("listed %q, %v", out.String(), err)
	}
}

func TestLayoutNamesRowsAndCells(t *testing.T) {
	rows, _ := choose(planner{}.plan(), "", false)
	for _, g := range layout {
		for _, e := range g.entries {
			if !slices.ContainsFunc(rows, func(r row) bool { return r.ID == e.row }) || !strings.Contains(e.against, e.headline) {
				t.Errorf("%+v: unknown row or headline", e)
			}
		}
	}
	for _, r := range rows {
		var cells []string
		for _, c := range r.cells {
			cells = append(cells, c.ID)
		}
		slices.Sort(cells)
		// A row that uses only its own cells can be replaced without affecting another.
		if want := slices.Compact(slices.Sorted(slices.Values(r.needed(false)))); r.Group == "" || !slices.Equal(cells, want) {
			t.Errorf("%s in group %q measures %v: want %v", r.ID, r.Group, cells, want)
		}
	}
}

func TestOnlyReplacesRowsOfASavedReport(t *testing.T) {
	out := t.TempDir()
	// measure interrupts the run at the first mention of a cell, and returns the saved report.
	measure := func(c *comparison, interruptAt string) *report.Report {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c.out, c.only = out, "replay"
		c.say = func(_ string, args ...any) {
			if args[0] == interruptAt {
				cancel()
			}
		}
		if err := c.loadPrevious(); err != nil {
			t.Fatal(err)
		}
		if _, err := c.run(ctx); !errors.Is(err, ctx.Err()) {
			t.Fatal(err)
		}
		r, err := report.Read(out, reportName)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	broken := comparisonOfFakes(t, "replay", 2)
	os.Remove(filepath.Join(broken.binaries, "nats"))
	if r := measure(broken, ""); len(r.Log.Faults) != 4 || len(r.Log.Records) != 10 {
		t.Fatalf("%d faults and %d records: want 4 and 10", len(r.Log.Faults), len(r.Log.Records))
	}
	r := measure(comparisonOfFakes(t, "replay", 2), "replay-4k/"+mq)
	if replaced, kept := r.Rows[0].Compared[0].QUICRatio.N, r.Rows[1].Compared[1].QUICRatio.N; replaced != 1 || kept != 2 {
		t.Errorf("%d rounds in the replaced row and %d in the kept one: want 1 and 2", replaced, kept)
	}
	if l := r.Log; len(l.Records) != 9 || len(l.Faults) != 2 || len(l.Missing) != 1 || len(r.Reruns) != 1 {
		t.Errorf("%d records, faults %v, missing %v, reruns %v", len(l.Records), l.Faults, l.Missing, r.Reruns)
	}
}

func TestPublishedReportRefusesRunsThatDoNotFit(t *testing.T) {
	for name, change := range map[string]func(*comparison){
		"a smoke test":    func(c *comparison) { c.quick = true },
		"a part of a row": func(c *comparison) { c.rows, _ = choose(planner{}.plan(), "replay-4k/js", false) },
	} {
		c := &comparison{root: t.TempDir()}
		c.only, c.out = "replay", filepath.Join(c.root, "docs", "benchmarks")
		r := &report.Report{Machine: report.ThisMachine(c.data), Log: &rounds.Log{About: map[string]rounds.About{}}}
		change(c)
		if err := r.Write(c.out, reportName); err != nil {
			t.Fatal(err)
		}
		if err := c.loadPrevious(); err == nil || !strings.Contains(err.Error(), "published report") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRowsFromAnotherMachineAreMarked(t *testing.T) {
	old, err := comparisonOfFakes(t, "replay-128", 1).run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	next, err := comparisonOfFakes(t, "shards-100", 1).run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	next.Machine.CPU = "Another CPU"
	var page strings.Builder
	if err := old.Merged(next).Page(&page); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"| Replay |", "| Replicated publish by key, 100 shards † |", "| Margay, one shard |", "Rows marked †", "\nAnother CPU, "} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("the page lacks %q:\n%s", want, &page)
		}
	}
}

func TestCostsKeepTheirTargetsAndMustNotExceedTheBaseline(t *testing.T) {
	p := planner{Binaries: "bin"}
	rows, err := choose(p.plan(), "kafka-fetched/zstd", false)
	if err != nil {
		t.Fatal(err)
	}
	claims := p.againstBaseline(rows, "old")[0].Claims
	if len(claims) != 2 || claims[0].AtMost != 1.5 || claims[1].AtMost != 1 || claims[1].Against.Cell != "kafka-fetched/zstd-baseline" {
		t.Errorf("claims %+v", claims)
	}
}

func TestBaselineKeepsTheTargetsOfLatencyRows(t *testing.T) {
	p := planner{Binaries: "bin"}
	rows, err := choose(p.plan(), "history-live,operate-rebuild-quic", false)
	if err != nil {
		t.Fatal(err)
	}
	paired := p.againstBaseline(rows, "old")
	if len(paired) != 2 {
		t.Fatalf("%d rows, want 2", len(paired))
	}
	for i, r := range paired {
		own := len(rows[i].Claims)
		if len(r.cells) != 2 || len(r.Claims) <= own {
			t.Fatalf("cells %+v, claims %+v", r.Cells, r.Claims)
		}
		for _, c := range r.Claims[own:] {
			if c.Of[0].Cell != r.cells[0].ID || c.Against.Cell != r.cells[1].ID || c.Against.Extra != c.Of[0].Extra {
				t.Errorf("claim %+v", c)
			}
		}
	}
}
