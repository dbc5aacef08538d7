// SPDX-License-Identifier: Apache-2.0

package config

import (
	"flag"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write docs/reference/configuration.md")

const page = "../../../docs/reference/configuration.md"

// The page's prose, in which the tables replace the mark.
const (
	prose = "testdata/page.md"
	mark  = "{{tables}}\n"
)

// The page is generated from the struct tags. Run with -update to write it.
func TestPageIsCurrent(t *testing.T) {
	around, err := os.ReadFile(prose)
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Replace(string(around), mark, tables(), 1)
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see files outside the module
	got, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("%s is out of date: run `go test ./cmd/internal/config -update`", page)
	}
}

// The example on the page must load.
func TestExampleOnThePage(t *testing.T) {
	around, err := os.ReadFile(prose)
	if err != nil {
		t.Fatal(err)
	}
	_, after, _ := strings.Cut(string(around), "```yaml\n")
	example, _, ok := strings.Cut(after, "```\n")
	if !ok {
		t.Fatal("the page has no example")
	}
	r := load(t, Input{File: write(t, example)})
	if r.Config.Limits.Connections != 20000 {
		t.Errorf("%+v", r.Config)
	}
}

// groups holds the heading of each group of settings.
var groups = map[string]string{
	"":                "The node",
	"schema_registry": "The schema registry",
	"log":             "Logging to standard error",
	"shutdown":        "How it stops",
	"limits":          "Limits on clients",
	"storage":         "Disk and memory",
	"tier":            "The store for tiered streams",
	"tls":             "The certificate that clients see",
	"gateway":         "The HTTP gateway of `margay serve`",
	"kafka":           "The listener for Kafka clients",
	"cluster":         "Membership of a cluster, for `margay broker`",
	"session":         "The transport of clients",
}

func tables() string {
	var b strings.Builder
	parts := tree(reflect.ValueOf(&Config{}).Elem(), "")
	table := func(key string, parts []*part) {
		title := "`" + key + "`: " + groups[key]
		if key == "" {
			title = groups[key]
		}
		fmt.Fprintf(&b, "### %s\n\n| key | default | may be | what it is |\n| --- | --- | --- | --- |\n", title)
		for _, p := range parts {
			if p.field != nil {
				b.WriteString(p.field.row())
			}
		}
		b.WriteString("\n")
	}
	table("", parts)
	for _, p := range parts {
		if p.field == nil {
			table(p.key, p.group)
		}
	}
	return strings.TrimSuffix(b.String(), "\n")
}

func (f *field) row() string {
	shown := f.text()
	if unset := f.tag.Get("unset"); unset != "" {
		shown = unset
	}
	what := f.tag.Get("doc") + "."
	if name := f.flag(); name != "" {
		what += " Also `--" + name + "`."
	}
	if f.live() {
		what += " Changed by a reload."
	}
	return fmt.Sprintf("| `%s` | `%s` | %s | %s |\n", f.path, shown, f.bounds(), what)
}

func (f *field) bounds() string {
	if words := f.words(); words != nil {
		return "`" + strings.Join(words, "`, `") + "`"
	}
	low, high := f.tag.Get("min"), f.tag.Get("max")
	switch {
	case low != "" && high != "":
		return low + " to " + high
	case low != "":
		return low + " or more"
	}
	return kind(f.value)
}
