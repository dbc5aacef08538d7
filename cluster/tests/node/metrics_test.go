// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"bufio"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"margay.dev/cluster/margaytest"
)

var update = flag.Bool("update", false, "write docs/reference/metrics.md anew")

// family is one metric as a scrape shows it.
type family struct {
	name, typ, help string
	labels          map[string][]string
}

var sample = regexp.MustCompile(`^([a-zA-Z_:][a-zA-Z0-9_:]*)(?:\{(.*)\})? \S+$`)

var label = regexp.MustCompile(`([a-zA-Z_]+)="((?:[^"\\]|\\.)*)"`)

// scrape reads the families of a node, in order of name.
func scrape(t *testing.T, n *margaytest.Node) []*family {
	t.Helper()
	status, body := get(t, n.HTTP()+"/metrics", owner(t, n))
	if status != http.StatusOK {
		t.Fatalf("/metrics returned status %d, want 200", status)
	}
	byName := map[string]*family{}
	at := func(name string) *family {
		if byName[name] == nil {
			byName[name] = &family{name: name, labels: map[string][]string{}}
		}
		return byName[name]
	}
	for lines := bufio.NewScanner(strings.NewReader(body)); lines.Scan(); {
		line := lines.Text()
		if word, rest, ok := strings.Cut(strings.TrimPrefix(line, "# "), " "); strings.HasPrefix(line, "# ") && ok {
			name, text, _ := strings.Cut(rest, " ")
			switch word {
			case "HELP":
				at(name).help = text
			case "TYPE":
				at(name).typ = text
			}
			continue
		}
		m := sample.FindStringSubmatch(line)
		if m == nil {
			t.Fatalf("malformed sample line %q", line)
		}
		name := m[1]
		if byName[name] == nil { // of a histogram
			name = strings.TrimSuffix(strings.TrimSuffix(strings.TrimSuffix(name, "_bucket"), "_sum"), "_count")
		}
		for _, l := range label.FindAllStringSubmatch(m[2], -1) {
			f := at(name)
			if !slices.Contains(f.labels[l[1]], l[2]) {
				f.labels[l[1]] = append(f.labels[l[1]], l[2])
			}
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b *family) int { return strings.Compare(a.name, b.name) })
}

// bounded lists the allowed labels. Each has a few values that are known in advance. There is no
// label for a shard, subject or address, because users control their number. The names of
// logs, groups, cursors, processors and quotas are limited to a thousand, and a node without any reports an empty name.
var bounded = map[string]int{
	"result": 5, "code": 64, "reason": 8, "cause": 8, "state": 8, "limit": 4, "transport": 3, "le": 24, "version": 1, "quantile": 8, "kind": 4, "quota": 6,
	"op": 6, "log": 1, "kafka_name": 1, "group": 1, "cursor": 1, "processor": 1, "scope": 1, "condition": 1,
}

// Names follow Prometheus conventions: counters end in _total, sizes and times are in bytes and
// seconds, and every label is bounded.
func TestMetricsFollowConventions(t *testing.T) {
	for _, f := range scrape(t, margaytest.Start(t)) {
		if f.help == "" || f.typ == "" {
			t.Errorf("%s has help %q and type %q", f.name, f.help, f.typ)
		}
		for l, values := range f.labels {
			if limit, ok := bounded[l]; !ok || len(values) > limit {
				t.Errorf("%s has %d values of label %s, want at most %d", f.name, len(values), l, limit)
			}
		}
		if !strings.HasPrefix(f.name, "margay_") {
			continue
		}
		if (f.typ == "counter") != strings.HasSuffix(f.name, "_total") {
			t.Errorf("%s is a %s", f.name, f.typ)
		}
		for _, unit := range []string{"_ms", "_milliseconds", "_us", "_kb", "_mb", "_percent"} {
			if strings.Contains(f.name+"_", unit+"_") {
				t.Errorf("%s is not in base units", f.name)
			}
		}
		if !strings.HasSuffix(f.help, ".") {
			t.Errorf("the help of %s does not end with a period: %q", f.name, f.help)
		}
	}
}

// The reference page lists exactly the metrics that a node exports. Run this test with -update to
// write it.
func TestMetricsPage(t *testing.T) {
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see files outside the module
	path := filepath.Join("..", "..", "..", "docs", "reference", "metrics.md")
	want := metricsPage(t, scrape(t, margaytest.Start(t)))
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) == want {
		return
	}
	was, is := strings.Split(string(got), "\n"), strings.Split(want, "\n")
	for _, line := range was {
		if !slices.Contains(is, line) {
			t.Errorf("the page has a line that matches no exported metric: %s", line)
		}
	}
	for _, line := range is {
		if !slices.Contains(was, line) {
			t.Errorf("the page lacks: %s", line)
		}
	}
	t.Error("docs/reference/metrics.md is stale: run go test ./node -run MetricsPage -update in cluster")
}

// chapters are the sections of the page, each with the prefixes of its metrics.
var chapters = []struct {
	title string
	words string
}{
	{"Connections", "connections token transport quota"},
	{"Publishing", "publishes publish inflight inbox errors dedup erasures"},
	{"Subscriptions", "subscriptions subscription deliveries delivery gaps gap catch slow cursor cursors last history"},
	{"Queues", "consumers consume settle group groups queue schedule"},
	{"Processors", "processor"},
	{"Logs and disk", "append flush journal log reclaimed repaired disk open sealed state scrub"},
	{"Tiering", "tier"},
	{"Keys", "key keys carried cache watch watches"},
	{"Shards", "shards shard unknown"},
	{"Replication", "replication peers"},
	{"The node", "audit build certificate controlplane memory"},
}

const metricsIntro = `# Metrics

<!-- Generated from a running node: go test ./node -run MetricsPage -update (in cluster). -->

` + "`GET /metrics`" + ` on a node's HTTP port returns the Prometheus text format, including the standard
` + "`go_…`" + ` and ` + "`process_…`" + ` metrics. It needs a key or token with the ` + "`metrics`" + ` grant, or an operator's. See
[scraping and alerts](../guide/monitoring.md#scrape-metrics), and the
[control plane's metrics](cluster.md#metrics-of-the-control-plane).

A metric whose name ends in ` + "`_total`" + ` is a counter, which resets when the node starts. Any other is a gauge,
unless it is marked as a histogram. A label takes only the values listed below, or else holds a name.
In each metric, a broker gives up to 1000 logs, groups or cursors their own series. The rest share one with empty names.

| Metrics | Have their own series |
| --- | --- |
| Groups | The logs take turns, and each begins with its groups that have dead letters, losses or work. If there is space, counters stay for an hour after the broker last led one of their shards |
| Sizes of logs, figures of queues and processors, and lag of cursors | The largest |
| Use of quotas | The largest; the rest are omitted |
| Traffic of logs | The first to have had traffic, until they are deleted |
`

func metricsPage(t *testing.T, families []*family) string {
	t.Helper()
	var b strings.Builder
	b.WriteString(metricsIntro)
	left := map[string]*family{}
	for _, f := range families {
		if strings.HasPrefix(f.name, "margay_") {
			left[f.name] = f
		} else if word, _, _ := strings.Cut(f.name, "_"); word != "go" && word != "process" {
			t.Errorf("%s does not start with margay_, go_ or process_", f.name)
		}
	}
	for _, c := range chapters {
		fmt.Fprintf(&b, "\n## %s\n\n| name | labels | what it is |\n| --- | --- | --- |\n", c.title)
		words := strings.Fields(c.words)
		for _, f := range families {
			word, _, _ := strings.Cut(strings.TrimPrefix(f.name, "margay_"), "_")
			if left[f.name] == nil || !slices.Contains(words, word) {
				continue
			}
			delete(left, f.name)
			fmt.Fprintf(&b, "| %s | %s | %s |\n", f.nameText(), f.labelText(), f.help)
		}
	}
	for name := range left {
		t.Errorf("%s belongs to no chapter of the page: add its first word to one", name)
	}
	return b.String()
}

// nameText returns the name, and the type unless the name implies it. TestMetricsFollowConventions
// checks that exactly the counters end in _total.
func (f *family) nameText() string {
	if f.typ == "counter" || f.typ == "gauge" {
		return "`" + f.name + "`"
	}
	return "`" + f.name + "` (" + f.typ + ")"
}

// labelText lists the labels with their values, except for histogram buckets, versions and names.
func (f *family) labelText() string {
	var out []string
	for _, l := range slices.Sorted(maps.Keys(f.labels)) {
		switch l {
		case "le":
		case "version", "log", "group", "cursor", "processor", "condition", "kafka_name":
			out = append(out, "`"+l+"`")
		case "scope":
			return "`quota`: the limit; `scope`: its tenant or log"
		case "code":
			out = append(out, "`code`: the [error's](errors.md) name")
		default:
			out = append(out, "`"+l+"`: "+strings.Join(f.labels[l], ", "))
		}
	}
	return strings.Join(out, "; ")
}
