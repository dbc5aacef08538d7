// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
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

// confirmingScript applies the changelog's step "add --yes in scripts" to the commands that the
// release's tests run without it. It passes all others on as they are.
const confirmingScript = `#!/bin/sh
case "$*" in
"--timeout 60s trim "* | "--timeout 60s cache delete "* | "--timeout 60s queue update "*" --max-age "*)
	set -- "$@" --yes ;;
esac
exec '%s' "$@"
`

// confirmingBinary returns a program that runs this tree's binary through [confirmingScript].
func confirmingBinary(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "margay")
	must(t, os.WriteFile(path, fmt.Appendf(nil, confirmingScript, process.Binary(t)), 0o700))
	return path
}

// runIn runs a tool on the release's source. The servers that it starts are of this tree.
func runIn(t *testing.T, dir, name string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), suiteTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "MARGAY_TEST_BINARY="+confirmingBinary(t))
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
	// The release's client can close a TLS socket while a thread reads it. That thread may then take the bytes of
	// the next test's connection, so failed tests run once more.
	runIn(t, dir, "sh", "-c", `"$@" || "$@" --last-failed`, "sh", python, "-m", "pytest", "-q",
		// The asyncio client sends the same requests as the blocking one. The example's test races with
		// its own signal.
		"-k", "not asyncio and not test_example and not test_every_setting_is_typed",
		// It expects http:// in a single node's context, which has https://.
		"--deselect", "tests/test_config.py::test_arguments_override_environment_overrides_context",
		// A new durable name cannot start in the future. The case without a name runs.
		"--deselect", "tests/test_feeds.py::test_future_start_outlasts_a_reconnect[blocking-d]",
		// It starts a node with a max_format below 9.
		"--deselect", "tests/test_producers.py::test_earlier_format_still_protects_retries",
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
		// A new durable name cannot start in the future.
		"a start in the future outlasts a reconnect",
		// Each passes its own fetch, which does not trust the CA for a single node's https:// address.
		"an aborted call has its id",
		"a worker acks if its gateway lacks replies",
		"10,000 calls wait on four requests",
	}
	args := []string{
		"--test", "--test-reporter=spec", "--test-concurrency=2",
		"--test-skip-pattern=^(" + strings.Join(omitted, "|") + ")",
		"test/client.test.ts", "test/worker.test.ts", "test/calls.test.ts", "test/filters.test.ts",
	}
	runIn(t, dir, "node_modules/.bin/tsx", args...)
}
