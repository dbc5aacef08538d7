// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// The repository itself must pass, so that `go test` finds problems too.
func TestRepository(t *testing.T) {
	tree, err := readTree(t.Context(), "../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range tree.check() {
		if !f.warning {
			t.Error(f)
		}
	}
}

func TestSourceArchiveIsReadWithoutItsIgnoredFiles(t *testing.T) {
	root := t.TempDir()
	archive := fstest.MapFS{".gitignore": {Data: []byte("/bin/\n")}, "a/a.go": {}, "bin/b.go": {}}
	if err := os.CopyFS(root, archive); err != nil {
		t.Fatal(err)
	}
	tree, err := readTree(t.Context(), root)
	if err != nil {
		t.Fatal(err)
	}
	if want := []string{".gitignore", "a/a.go"}; !slices.Equal(tree.names, want) {
		t.Errorf("got %q, want %q", tree.names, want)
	}
}

const spdx = "// SPDX-License-Identifier: Apache-2.0\n\n"

// Each case is a small tree; want lists a part of each finding, in order.
func TestChecks(t *testing.T) {
	guarantees := func(rows ...string) string {
		return "# Guarantees\n\n| Id | Guarantee | Limits |\n| --- | --- | --- |\n" + strings.Join(rows, "\n") + "\n"
	}
	const longTest = "\nfunc TestLong(t *testing.T) {\n\tif testing.Short() {\n\t\tt.Skip()\n\t}\n}\n"
	cases := map[string]struct {
		check func(*tree) []finding
		files map[string]string
		want  []string
	}{
		"valid links": {checkLinks, map[string]string{
			"README.md": "# Top\n[a](docs/a.md#the-one-idea) [b](docs) [c](#top) [d](https://example.org/x#y) ![e](docs/p.png)\n" +
				"`[not](a-link)`\n```\n[nor](this)\n```\n[ref]: docs/a.md#the-one-idea-1\n",
			"docs/a.md": "## The *one* idea\n[up](../README.md)\n## The `one` idea\n<a id=\"x\"></a>[x](#x)\n", "docs/p.png": "",
		}, nil},
		"broken links": {checkLinks, map[string]string{
			"README.md": "[a](gone.md)\n[b](docs/a.md#nothing)\n[c](/docs/a.md)\n\n[d]: ../up.md\n", "docs/a.md": "# A\n",
		}, []string{"README.md:1: link gone.md", "README.md:2: link docs/a.md#nothing", "README.md:3: link /docs", "README.md:5: link ../up.md"}},
		"links as they are rendered": {checkLinks, map[string]string{
			"a.md": "`a span\n[over](lines)` [wrapped\ntext](gone.md)\n\n| ` | ` |\n| - | - |\n| ` | [cell](lost.md) ` |\n",
		}, []string{"a.md:2: link gone.md", "a.md:7: link lost.md"}},
		"conditions": {checkConditions, map[string]string{
			"a.go": "package a\n\nvar v = (a && b) || c || (a && (b || c))\nvar w = a && b || c\nvar x = f(a || b && c)\n",
		}, []string{"a.go:4: the condition mixes", "a.go:5: the condition mixes"}},
		"snippets": {checkSnippets, map[string]string{
			"a.md": "```go\npackage p\n\nvar x int\n```\n```go\nfunc f() {}\n```\n```go\nx := f()\n_ = x\n```\n```go\nx := := 1\n```\n```console\n$ x := :=\n```\n",
		}, []string{"a.md:14: Go snippet"}},
		"guarantees with tests": {checkPromises, map[string]string{
			guaranteesPage: guarantees("| S1 | one | here |"),
			guaranteeTests: "# A comment\n\nS1 a TestOne\nS1 a TestTwo\n",
			"a/a_test.go":  "package a\n\nfunc TestOne(t *testing.T) {\n}\n" + longTest,
			"a/b_test.go":  "package a\n\nfunc TestTwo(t *testing.T) {\n}\n",
		}, nil},
		"guarantees without tests": {checkPromises, map[string]string{
			guaranteesPage: guarantees("| S1 | one | |", "| S1 | again | |", "| S3 | three | |"),
			guaranteeTests: "S3 a TestGone\nS3 b TestLong\nS3 a TestLong\nS4 a TestLong\nS3 TestLong\n",
			"a/a_test.go":  "package a\n" + longTest,
		}, []string{
			"S1 is defined twice", "a has no TestGone", "b has no TestLong", "CI skips TestLong",
			"S4 is not a guarantee", "want ID FOLDER TEST", "S1 has no test",
		}},
		"stale test results": {checkCaching, map[string]string{
			"docs/page.md": "", "m/go.mod": "", "m/testdata/v": "",
			"m/a/inside_test.go":   `read("../testdata/v"); refuse("../x", "..", "../../x")`,
			"m/a/declared_test.go": `os.Getenv("MARGAY_TEST_RUN"); read("../../docs/page.md")`,
			"m/a/literal_test.go":  `read("../../docs/page.md")`,
			"m/a/joined_test.go":   `read(filepath.Join("..", "..", "docs", name))`,
			"m/a/root_test.go":     `read("../../" + name)`,
			"m/a/build_test.go":    `exec.CommandContext(ctx, "go", "build")`,
		}, []string{"m/a/build_test.go:1", "m/a/joined_test.go:1", "m/a/literal_test.go:1", "m/a/root_test.go:1"}},
		"no guarantees page": {checkPromises, map[string]string{}, []string{"docs/guarantees.md: does not exist"}},
		"allowed imports": {checkArrows, map[string]string{
			"client/c.go":               "package client\nimport (\n\"net\"\n\"margay.dev/wire/batch\"\n\"margay.dev/client/internal/x\"\n)\n",
			"storage/s.go":              "package storage\nimport \"margay.dev/wire/batch\"\n",
			"wire/session/s.go":         "package session\nimport (\n\"net\"\n\"github.com/quic-go/quic-go\"\n\"margay.dev/wire\"\n)\n",
			"broker/x_test.go":          "package broker\nimport \"github.com/quic-go/quic-go\"\n",
			"broker/shard/s.go":         "package shard\nimport \"margay.dev/wire/batch\"\n",
			"cmd/margay/demo.go":        "package main\nimport \"margay.dev/examples/data\"\n",
			"examples/a/main.go":        "package main\nimport \"margay.dev/client\"\n",
			"cluster/tests/bubble/b.go": "package bubble\nimport \"github.com/quic-go/quic-go/testutils/simnet\"\n",
		}, nil},
		"families of commands": {checkArrows, map[string]string{
			"cmd/internal/cli/root.go":      "package cli\nimport \"margay.dev/cmd/internal/cli/queues\"\n",
			"cmd/internal/cli/queues/a.go":  "package queues\nimport \"margay.dev/cmd/internal/cli/connect\"\n",
			"cmd/internal/cli/streams/a.go": "package streams\nimport \"margay.dev/cmd/internal/cli/queues\"\n",
		}, []string{"streams/a.go:2: imports margay.dev/cmd/internal/cli/queues"}},
		"forbidden imports": {checkArrows, map[string]string{
			"broker/b.go":       "package broker\nimport \"margay.dev/client\"\n",
			"broker/b_test.go":  "package broker\nimport \"margay.dev/cluster/margaytest\"\n",
			"broker/q.go":       "package broker\nimport \"github.com/quic-go/quic-go/qlog\"\n",
			"broker/shard/s.go": "package shard\nimport (\n\"sync\"\n\"os/exec\"\n\"margay.dev/storage\"\n)\n",
			"client/c.go":       "package client\nimport \"margay.dev/storage/vfs\"\n",
			"cmd/x.go":          "package cmd\nimport \"margay.dev/examples/other\"\n",
			"newdir/n.go":       "package newdir\nimport \"margay.dev/wire\"\n",
			"router/r.go":       "package router\nimport \"margay.dev/wire\"\n",
			"storage/s.go":      "package storage\nimport \"margay.dev/wire/code\"\n",
			"wire/w.go":         "package wire\nimport \"os\"\n",
		}, []string{
			"broker/b.go:2", "broker/b_test.go:2", "broker/q.go:2", "broker/shard/s.go:3", "broker/shard/s.go:4",
			"broker/shard/s.go:5", "client/c.go:2", "cmd/x.go:2", "newdir/n.go:2", "router/r.go:2", "storage/s.go:2", "wire/w.go:2",
		}},
		"banned packages": {checkArrows, map[string]string{
			"node/n_test.go": "package node\nimport (\n\"math/rand/v2\"\n\"math/rand\"\n)\n",
			"tools/t/t.go":   "package t\nimport (\n\"margay.dev/tools/u\"\n\"math/rand\"\n)\n",
			"wire/wait/w.go": "package wait\nimport (\n\"context\"\n\"os\"\n)\n",
			"wire/w.go":      "package wire\nimport \"net/http/httptest\"\n",
		}, []string{"node/n_test.go:4", "tools/t/t.go:4", "wire/wait/w.go:4", "wire/w.go:2"}},
		"imports of the shared internal module": {checkArrows, map[string]string{
			"node/n.go":         "package node\nimport \"margay.dev/internal/durable\"\n",
			"client/c.go":       "package client\nimport \"margay.dev/internal/durable\"\n",
			"wire/control/c.go": "package control\nimport \"margay.dev/internal/durable\"\n",
			"router/r_test.go":  "package router\nimport \"margay.dev/internal/durable\"\n",
			"internal/a/a.go":   "package a\nimport \"margay.dev/node\"\n",
		}, []string{
			"client/c.go:2: imports margay.dev/internal/durable: applications link", "wire/control/c.go:2", "router/r_test.go:2",
			"internal/a/a.go:2",
		}},
		"requirements of the shared internal module": {checkRequirements, map[string]string{
			"node/go.mod":   "require margay.dev/internal v0.0.0\n",
			"wire/go.mod":   "module margay.dev/wire\n",
			"client/go.mod": "require (\n\tmargay.dev/internal v0.0.0 // indirect\n)\n",
		}, []string{"client/go.mod: applications link"}},
		"machine-specific paths": {checkWords, map[string]string{
			"a.md": "see /" + "work/notes\nthe network/" + "work/x\nhttps://example.org/" + "work/x\n",
		}, []string{"a.md:1: names"}},
		"B-trees in fields": {checkSource, map[string]string{
			"a/a.go": spdx + "// Package a does.\npackage a\ntype t struct {\n\trows *btree.Map[int, int]\n}\ntype bare btree.Map[int, int]\n",
		}, []string{"a/a.go:6: a field has a type of package btree"}},
		"clients that log to slog.Default": {checkSource, map[string]string{
			"a/a.go":        spdx + "// Package a calls client.Connect(ctx).\npackage a\nvar _, _ = client.Connect(ctx)\n",
			"a/b.go":        spdx + "package a\nvar _, _ = client.Internal.Connect(ctx)\n",
			"examples/e.go": spdx + "// Package e does.\npackage e\nvar _, _ = client.Connect(ctx)\n",
		}, []string{"a/a.go:5: this client would log"}},
		"comments that are fragments": {checkComments, map[string]string{
			"a.go": `package a
type t struct {
	producer uint64 // of a publisher with a name
	call     call   // that has opened it
	ctx      context.Context //nolint:containedctx // of the waiting call
	// at which it began
	start int
}
const limit = 2 // of the above
`,
		}, []string{`a.go:3: the comment "of a publisher with a name"`, "a.go:4:", "a.go:5:", "a.go:6:", "a.go:9:"}},
		"comments that stand alone": {checkComments, map[string]string{
			"a.go": `package a
type t struct {
	next   uint64      // offset of the next record
	size   int         // in bytes
	rows   map[int]row // by offset
	recent list.List   // of *entry
	choice int         // which of the actions led here
	// end is the offset
	// of the last record.
	end int
}
func f() {
	g("// of a string") // of two calls, one fails
}
`,
		}, nil},
		"releases named by commit": {checkComments, map[string]string{
			releasesPage: "| 0.10.0 | `abcdef12` | |\n| 0.9 | `1234567` | |\n",
			"a.go":       "package a\n\n// Release abcdef12 refuses it, and 0.9 too.\nconst fixture = \"1234567\"\n",
		}, []string{"a.go:3: the comment names a release by its commit: write 0.10"}},
		"source": {checkSource, map[string]string{
			"a/a.go": spdx + "// Package a does.\npackage a\n", "a/b.go": spdx + "package a\n",
			"b/b.go":      spdx + "package b\n\nvar _ = os.Getenv(\"X\")\n",
			"c/c.go":      spdx + "// Package c is long.\npackage c\n" + strings.Repeat("\n", 600),
			"d/d.go":      spdx + "// Package d is long.\npackage d\n\n// Long: one table.\n" + strings.Repeat("\n", 600),
			"e/e_test.go": spdx + "package e\n", "cmd/m.go": "// Command m.\npackage main\nvar _ = os.Getenv(\"X\")\n",
		}, []string{"b: the package has no comment", "b/b.go:5: warning: reads the environment", "c/c.go: warning: has 604 lines"}},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			found := tc.check(newTree(tc.files))
			var got []string
			for _, f := range found {
				got = append(got, f.String())
			}
			slices.Sort(got)
			slices.Sort(tc.want)
			if len(got) != len(tc.want) {
				t.Fatalf("found %d, want %d:\n%s", len(got), len(tc.want), strings.Join(got, "\n"))
			}
			for _, want := range tc.want {
				if !slices.ContainsFunc(got, func(g string) bool { return strings.Contains(g, want) }) {
					t.Errorf("no finding says %q:\n%s", want, strings.Join(got, "\n"))
				}
			}
		})
	}
}
