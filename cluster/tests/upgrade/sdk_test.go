// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"cmp"
	"context"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/process"
)

var releasedSource = flag.String("released-source", "", "directory with the release's source; `./task compat` unpacks it")

// suiteTimeout bounds the installation of a client's tools, and one run of its tests.
const suiteTimeout = 10 * time.Minute

// releasedSDK returns the directory of a released client. If the test needs a program that is
// missing, it is skipped, or fails under CI=true.
func releasedSDK(t *testing.T, language, program string) string {
	t.Helper()
	needReleased(t)
	dir := filepath.Join(*releasedSource, "sdk", language)
	_, err := exec.LookPath(program)
	if err != nil && os.Getenv("CI") != "true" {
		t.Skip(err)
	}
	must(t, err)
	return dir
}

// runIn runs a tool on the release's source. The servers that it starts are of this tree.
func runIn(t *testing.T, dir, name string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), suiteTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "MARGAY_TEST_BINARY="+process.Binary(t))
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	t.Logf("%s", out)
}

// The release's own tests stand for the programs that were written against its client. In both
// languages, one test is left out: it requires the server to have no setting that the client lacks.
// So are the tests of behavior that has changed on purpose, and has its step in CHANGELOG.md.
func TestReleasedBinaryPythonClientPassesItsTests(t *testing.T) {
	python := os.Getenv("MARGAY_TEST_PYTHON")
	dir := releasedSDK(t, "python", cmp.Or(python, "micromamba"))
	runIn(t, dir, "./install-tools.sh")
	python = cmp.Or(python, filepath.Join(*releasedSource, "bin", "python", "bin", "python"))
	runIn(t, dir, python, "-m", "pytest", "-q",
		// The asyncio client sends the same requests as the blocking one. The example's test races with
		// its own signal.
		"-k", "not asyncio and not test_example and not test_every_setting_is_typed",
		// A durable reader fails if its next records were deleted.
		"--deselect", "tests/test_feeds.py::test_records_removed_during_a_disconnection_are_reported",
	)
}

// It leaves out the file that needs a browser.
func TestReleasedBinaryTypeScriptClientPassesItsTests(t *testing.T) {
	dir := releasedSDK(t, "typescript", "npm")
	// npm writes this file last.
	if _, err := os.Stat(filepath.Join(dir, "node_modules", ".package-lock.json")); err != nil {
		runIn(t, dir, "npm", "ci")
	}
	omitted := []string{
		"settings have a typed and a REST spelling",
		// A durable reader fails if its next records were deleted.
		"records that are removed during a disconnection are reported",
	}
	args := []string{
		"--test", "--test-reporter=spec", "--test-concurrency=2",
		"--test-skip-pattern=^(" + strings.Join(omitted, "|") + ")",
		"test/client.test.ts", "test/worker.test.ts", "test/calls.test.ts", "test/filters.test.ts",
	}
	runIn(t, dir, "node_modules/.bin/tsx", args...)
}
