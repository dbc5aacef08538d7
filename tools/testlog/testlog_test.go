// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// sample is a module whose tests end in every way.
var sample = map[string]string{
	"go.mod": "module margay.dev\n",
	"good/a_test.go": `package good
import "testing"
func TestPasses(t *testing.T) { t.Log("chatter") }
func TestSkips(t *testing.T) { t.Skip("not here") }
func TestCasesSkip(t *testing.T) { t.Run("case", func(t *testing.T) { t.Skip("not here") }) }
`,
	"bad/a_test.go": `package bad
import "testing"
func TestFails(t *testing.T) { t.Run("case", func(t *testing.T) { t.Error("the cause") }) }
`,
	"hangs/a_test.go": `package hangs
import ("testing"; "time")
func TestHangs(t *testing.T) { time.AfterFunc(0, func() { panic("out of time") }); select {} }
`,
	"broken/a_test.go": "package broken\nvar _ = undefinedName\n",
}

func write(t *testing.T, path, text string) string {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

func testlog(args ...string) (string, error) {
	var out strings.Builder
	err := run(args, &out)
	return out.String(), err
}

func TestOutputOfGoTest(t *testing.T) {
	dir := t.TempDir()
	for name, text := range sample {
		write(t, filepath.Join(dir, name), text)
	}
	script, err := filepath.Abs("../test.sh")
	if err != nil {
		t.Fatal(err)
	}
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see what the script reads
	events := t.TempDir()
	cmd := exec.Command(script, "./...")
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOWORK=off", "MARGAY_TEST_EVENTS="+events)
	output, err := cmd.CombinedOutput()
	out := string(output)
	if err == nil {
		t.Errorf("the script succeeded, although tests fail:\n%s", out)
	}
	for _, want := range []string{"ok  \tmargay.dev/good", "TestFails/case", "the cause", "panic: out of time", "undefinedName"} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q:\n%s", want, out)
		}
	}
	if strings.Contains(out, "chatter") {
		t.Errorf("the output has the log of a test that passed:\n%s", out)
	}
	logs, err := filepath.Glob(filepath.Join(events, "*"))
	if len(logs) != 1 {
		t.Fatalf("got the event files %q and %v, want one", logs, err)
	}

	for _, c := range []struct{ list, flag, want string }{
		{"# comment\nS1 good TestPasses\nS1 good TestSkips\n", "-every=false", ""},
		{"S1 good TestPasses\nS1 good TestSkips\n", "-every", "S1: good TestSkips has not passed"},
		{"S1 good TestPasses\nS2 good TestSkips\n", "-every=false", "S2: none"},
		{"S1 bad TestFails\nS1 hangs TestHangs\nS1 bad TestPasses\n", "-every=false", "S1: none"},
		{"S1 good TestCasesSkip\n", "-every=false", "S1: none"},
		{"", "-every=false", "no test"},
		{"S1 TestPasses\n", "-every", "want SUBJECT FOLDER TEST"},
	} {
		_, err := testlog("require", c.flag, write(t, filepath.Join(dir, "list"), c.list), logs[0])
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%q with %s: got %v, want %q", c.list, c.flag, err, c.want)
		}
	}
}

func TestSlowestAddsParallelSubtestsAndLeavesOutCachedResults(t *testing.T) {
	log := write(t, filepath.Join(t.TempDir(), "log.json"), `
{"Action":"pass","Package":"margay.dev/a","Test":"TestPlain","Elapsed":3}
{"Action":"pass","Package":"margay.dev/a","Test":"TestCases/1/x","Elapsed":2}
{"Action":"pass","Package":"margay.dev/a","Test":"TestCases/1","Elapsed":2}
{"Action":"pass","Package":"margay.dev/a","Test":"TestCases/2","Elapsed":2}
{"Action":"pass","Package":"margay.dev/a","Test":"TestCases","Elapsed":0}
{"Action":"pass","Package":"margay.dev/b","Test":"TestOld","Elapsed":90}
{"Action":"output","Package":"margay.dev/b","Output":"ok  \tmargay.dev/b\t(cached)\n"}
{"Action":"pass","Package":"margay.dev/b","Elapsed":0}
{"Action":"pass","Package":"margay.dev/a","Elapsed":5}
{"Action":"pa`)
	want := `the slowest of 1 packages (1 more were cached):
     5.0 s  a
the slowest of 2 tests:
     4.0 s  a TestCases
     3.0 s  a TestPlain
`
	if out, err := testlog("slowest", log); out != want || err != nil {
		t.Errorf("got %v and\n%s\nwant\n%s", err, out, want)
	}
}
