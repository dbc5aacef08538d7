// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// generous is a timeout that even a slow machine does not reach.
const generous = 2 * time.Minute

func repository(t *testing.T) string {
	t.Helper()
	root, err := findRoot()
	if err != nil {
		t.Fatal(err)
	}
	return root
}

// Every mutation must apply to the current code, produce valid Go, and name an existing test.
func TestEveryMutationApplies(t *testing.T) {
	root := repository(t)
	seen := map[string]bool{}
	texts := map[string]string{}
	for _, m := range mutations() {
		if m.name == "" || m.why == "" || seen[m.name] || strings.ContainsAny(m.name, " ,") {
			t.Errorf("mutation %q: want a unique name without spaces or commas, and a reason", m.name)
		}
		seen[m.name] = true
		clear(texts)
		for _, e := range m.edits() {
			text, known := texts[e.file]
			if !known {
				b, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(e.file)))
				if err != nil {
					t.Errorf("%s: %v", m.name, err)
					continue
				}
				text = string(b)
			}
			is, err := e.mutate(text)
			if err != nil {
				t.Errorf("%s: %v", m.name, err)
				continue
			}
			texts[e.file] = is
		}
		for file, text := range texts {
			if _, err := parser.ParseFile(token.NewFileSet(), file, text, 0); err != nil {
				t.Errorf("%s: %v", m.name, err)
			}
		}
		if c := m.caught; c.seeds == 0 && !hasTest(t, filepath.Join(root, filepath.FromSlash(c.folder)), c.test) {
			t.Errorf("%s: %s has no test %q", m.name, c.folder, c.test)
		}
	}
}

func hasTest(t *testing.T, folder, name string) bool {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(folder, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range f.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name == name {
				return true
			}
		}
	}
	return false
}

// smallModule returns a copy that holds a module with one function, two tests and a stand-in for the
// simulator. The stand-in prints the simulator's summary, with one violation if Add is wrong.
func smallModule(t *testing.T) *scratch {
	t.Helper()
	t.Setenv("GOWORK", "off")
	root := t.TempDir()
	if err := os.MkdirAll(filepath.Join(root, "cluster", "tests", "simulate"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"go.mod":       "module small\n\ngo 1.27.0\n",
		"add.go":       "package small\n\nfunc Add(a, b int) int { return a + b }\n",
		"add_test.go":  "package small\n\nimport \"testing\"\n\nfunc TestAdd(t *testing.T) {\n\tif Add(1, 2) != 3 {\n\t\tt.Error(\"no\")\n\t}\n}\n",
		"mute_test.go": "package small\n\nimport \"testing\"\n\nfunc TestMute(*testing.T) {}\n",
		"end.go": `package small
			import "os"
			func exit(code int, text string) int { println(text); os.Exit(code); return 0 }
			func kill() int { p, _ := os.FindProcess(os.Getpid()); p.Kill(); for {} }`,
		"cluster/tests/simulate/main.go": `package main
			import ("os"; "small")
			func main() {
				if small.Add(1, 2) != 3 { println("1 seeds violate a guarantee"); os.Exit(1) }
				println("0 seeds violate a guarantee")
			}`,
	} {
		if err := os.WriteFile(filepath.Join(root, filepath.FromSlash(name)), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return &scratch{dir: root}
}

// smallMutation returns a mutation of the small module.
func smallMutation(old, is string, c catcher) *mutation {
	return &mutation{name: "m", why: "w", file: "add.go", old: old, new: is, caught: c}
}

// Only a failure of the named test, or a violation in the simulator, counts as caught.
func TestVerdicts(t *testing.T) {
	s := smallModule(t)
	add, sim := by(".", "TestAdd"), bySimulation(1)
	for _, c := range []struct {
		old, new string
		by       catcher
		want     verdict
	}{
		{"a + b", "a - b", add, caught},
		{"return a + b", `go func() { panic("no") }(); select {}`, add, caught},
		{"a + b", "b + a", add, survived},
		{"a + b", "a - b", by(".", "TestMute"), survived},
		{"a + b", "a +", add, broken},
		{"a * b", "a - b", add, stale},
		{"a", "b", add, stale},
		{"a + b", "kill()", add, odd},
		{"a + b", `exit(1, "    a logged panic: no")`, add, odd},
		{"a + b", `exit(1, "--- FAIL: TestAddMore (0.00s)")`, add, odd},
		{"a + b", `exit(2, "fatal error: runtime: out of memory")`, add, odd},
		{"func Add", "func init() { panic(1) }\nfunc Add", add, odd},
		{"a + b", "a - b", sim, caught},
		{"return a + b", `panic("no")`, sim, caught},
		{"a + b", "b + a", sim, survived},
		{"a + b", `func() int { println("panic: no"); return kill() }()`, sim, odd},
		{"a + b", `exit(130, "0 seeds violate a guarantee")`, sim, odd},
	} {
		if r := s.try(t.Context(), smallMutation(c.old, c.new, c.by), outcome{}, options{timeout: generous}); r.verdict != c.want {
			t.Errorf("%q for %q, by %s: %s, want %s\n%s", c.new, c.old, c.by, r.verdict, c.want, r.detail)
		}
		if b, err := os.ReadFile(filepath.Join(s.dir, "add.go")); err != nil || !bytes.Contains(b, []byte("return a + b")) {
			t.Fatalf("the copy was not restored: %s, %v", b, err)
		}
	}
}

func TestTimeoutCountsOnlyForADeclaredHangOfAQuickCatcher(t *testing.T) {
	const timeout = 200 * time.Millisecond
	s := smallModule(t)
	for _, c := range []struct {
		hangs string
		usual time.Duration
		want  verdict
	}{
		{"", 0, timedOut},
		{"it spins", timeout / hangFactor, hung},
		{"it spins", timeout/hangFactor + 1, timedOut},
	} {
		m := smallMutation("return a + b", "for {\n\t}", by(".", "TestAdd"))
		m.hangs = c.hangs
		if r := s.try(t.Context(), m, outcome{took: c.usual}, options{timeout: timeout}); r.verdict != c.want {
			t.Errorf("hangs %q, usually %v: %s, want %s\n%s", c.hangs, c.usual, r.verdict, c.want, r.detail)
		}
	}
}

func TestCancelledRunIsNotAHang(t *testing.T) {
	s := smallModule(t)
	m := smallMutation("return a + b", "for {\n\t}", by(".", "TestAdd"))
	m.hangs = "it spins"
	if _, err := s.installSwitches(t.Context(), []mutation{*m}); err != nil {
		t.Fatal(err)
	}
	base := s.unmutated(t.Context(), m.caught, generous)
	if base.err != nil || base.took <= 0 {
		t.Fatalf("without the mutation: %v after %v\n%s", base.err, base.took, base.out)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if r := judge(m, base, s.runCatcher(ctx, m.caught, m.name, generous)); r.verdict != interrupted {
		t.Errorf("cancelled catcher: %s, want %s", r.verdict, interrupted)
	}
	if r := judge(m, base, s.buildCatcher(ctx, m.caught)); r.verdict != interrupted {
		t.Errorf("cancelled build: %s, want %s", r.verdict, interrupted)
	}
}

// The shared build decides a mutation that it catches. Any other gets a build of its own.
func TestSharedBuild(t *testing.T) {
	cases := []struct {
		old, new, test string
		switched       bool
		want           verdict
	}{
		{"a + b", "a - b", "TestAdd", true, caught},
		{"a + b", "b + a", "TestAdd", true, stale},
		{"a + b", "a + c", "TestAdd", false, stale},
		{"a, b int", "b, a int", "TestAdd", false, stale},
		{"a + b", "a * b", "TestNone", true, odd},
	}
	var all []mutation
	for i, c := range cases {
		all = append(all, mutation{name: "m-" + strconv.Itoa(i), file: "add.go", old: c.old, new: c.new, caught: by(".", c.test)})
	}
	shared := smallModule(t)
	own := &scratch{dir: t.TempDir()} // empty, so a mutation that reaches it is stale
	switched, err := shared.installSwitches(t.Context(), all)
	if err != nil {
		t.Fatal(err)
	}
	for i, c := range cases {
		m := &all[i]
		r := check(t.Context(), shared, own, m, switched[m.name], options{timeout: generous})
		if switched[m.name] != c.switched || r.verdict != c.want {
			t.Errorf("%q for %q: switched %t, %s\n%s", c.new, c.old, switched[m.name], r.verdict, r.detail)
		}
	}
}

func TestReportFailsOnSurvivors(t *testing.T) {
	var out bytes.Buffer
	if err := report(&out, []result{{name: "a", verdict: caught}, {name: "b", verdict: hung}}); err != nil {
		t.Error(err)
	}
	for _, v := range []verdict{survived, timedOut, interrupted, stale, broken, odd} {
		if err := report(&out, []result{{name: "a", verdict: caught}, {name: "b", verdict: v, detail: "why"}}); err == nil {
			t.Errorf("report with verdict %s succeeded, want an error", v)
		}
	}
}

// Mutations change only the copy, never the tree.
func TestMutationsChangeOnlyTheCopy(t *testing.T) {
	root := repository(t)
	s, err := newScratch(t.Context(), root)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.remove() }()
	m := &mutations()[0]
	name := filepath.FromSlash(m.file)
	before, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	restore, err := s.apply(m)
	if err != nil {
		t.Fatal(err)
	}
	in := func(dir string) []byte {
		t.Helper()
		b, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	if bytes.Equal(in(s.dir), before) || !bytes.Equal(in(root), before) {
		t.Error("want the copy mutated and the original unchanged")
	}
	if err := restore(); err != nil || !bytes.Equal(in(s.dir), before) {
		t.Errorf("the copy was not restored: %v", err)
	}
	if _, err := s.apply(&mutation{file: "go.work", old: "nothing like it", new: "x"}); !errors.Is(err, errStale) {
		t.Errorf("apply with missing text = %v, want errStale", err)
	}
}
