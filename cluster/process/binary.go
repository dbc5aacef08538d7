// SPDX-License-Identifier: Apache-2.0

package process

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// built caches the binary for all tests of this process. Test processes do not share it, so it
// always matches the sources under test.
var built struct {
	once sync.Once
	dir  string
	err  error
	// keep is the pipe whose closing makes a helper process delete dir. It may be nil.
	keep *os.File
}

// Main runs a package's tests, checks for leaked goroutines and removes the built binary. Call it
// from TestMain.
func Main(m *testing.M) {
	code := m.Run()
	http.DefaultClient.CloseIdleConnections() // opened by Metrics
	if code == 0 {
		if err := goleak.Find(); err != nil {
			fmt.Fprintln(os.Stderr, "the tests leaked goroutines:", err)
			code = 1
		}
	}
	if built.dir != "" {
		_ = os.RemoveAll(built.dir) // a temporary directory
	}
	os.Exit(code)
}

// Binary returns the path of a margay binary, which it builds once, with the race detector if the
// test uses it. It announces the build on standard error. The binary is deleted when the test
// process ends, even without [Main] or after a crash. The first of these sources applies:
//
//  1. MARGAY_TEST_BINARY names an existing binary, such as the previous release.
//  2. If this package comes from a checkout, through go.work or replace, that checkout is built.
//  3. If the test's module requires margay.dev/cmd (go get -tool margay.dev/cmd/margay), that
//     version is built. This works offline and with a vendor directory.
//  4. Otherwise margay.dev/cmd is downloaded through GOPROXY, at this package's version.
//
// If MARGAY_TEST_SKIP_PROCESSES is set, Binary skips the test. Go's test cache does not notice a
// changed binary, so use -count=1, or give MARGAY_TEST_RUN a new value for each run.
func Binary(t testing.TB) string {
	t.Helper()
	if os.Getenv("MARGAY_TEST_SKIP_PROCESSES") != "" {
		t.Skip("starts processes, and MARGAY_TEST_SKIP_PROCESSES is set")
	}
	_ = os.Getenv("MARGAY_TEST_RUN") // Go caches a result only while the variables that it read are unchanged
	if path := os.Getenv("MARGAY_TEST_BINARY"); path != "" {
		return path
	}
	built.once.Do(func() { built.dir, built.err = build() })
	if built.err != nil {
		t.Fatalf("build margay: %v\nTo use an installed binary, set MARGAY_TEST_BINARY to its path.", built.err)
	}
	return filepath.Join(built.dir, "margay")
}

// RaceDetector reports whether nodes run with the race detector, which inflates their memory use.
func RaceDetector() bool { return raceDetector }

const mainPackage = "margay.dev/cmd/margay"

func build() (string, error) {
	dir, err := os.MkdirTemp("", "margay-test-")
	if err != nil {
		return "", err
	}
	built.keep = removeAtExit(dir)
	// Not t.Log, which shows nothing until the test ends.
	fmt.Fprintln(os.Stderr, "building margay for the tests; with an empty build cache this takes minutes. To skip it, set MARGAY_TEST_BINARY.")
	began := time.Now()
	if err := install(dir); err != nil {
		return "", errors.Join(err, os.RemoveAll(dir))
	}
	fmt.Fprintln(os.Stderr, "built margay in", time.Since(began).Round(time.Second))
	return dir, nil
}

// removeAtExit starts a shell that deletes dir once every copy of the returned pipe is closed. The
// kernel closes it however this process ends. If there is no shell, the result is nil, and only
// [Main] deletes dir.
func removeAtExit(dir string) *os.File {
	r, w, err := os.Pipe()
	if err != nil {
		return nil
	}
	defer func() { _ = r.Close() }() // the shell has its own copy

	cmd := exec.Command("sh", "-c", `trap '' HUP INT QUIT TERM; read -r _; rm -rf "$1"`, "sh", dir) //nolint:noctx // outlives this process
	if cmd.Stdin = r; cmd.Start() != nil {
		_ = w.Close() // never used
		return nil
	}
	return w
}

// install builds margay into dir from the source that [Binary] describes.
func install(dir string) error {
	listed, err := goCommand("", nil, "list", "-find", "-json=Module", "margay.dev/cluster/process")
	if err != nil {
		return err
	}
	var self struct{ Module struct{ Dir, Version string } }
	if err := json.Unmarshal(listed, &self); err != nil {
		return fmt.Errorf("parse the output of go list: %w", err)
	}
	from, target, env := "", mainPackage, []string{"GOBIN=" + dir}
	sibling := filepath.Join(self.Module.Dir, "..", "cmd")
	if _, err := os.Stat(filepath.Join(sibling, "margay")); err == nil && self.Module.Dir != "" {
		from, env = sibling, append(env, "GOWORK=auto")
	} else if _, err := goCommand("", nil, "list", "-find", mainPackage); err != nil {
		target += "@" + self.Module.Version
	}
	race := fmt.Sprintf("-race=%t", raceDetector)
	_, err = goCommand(from, env, "install", "-trimpath", "-buildvcs=false", race, target)
	return err
}

// goCommand runs go in dir with additional environment variables and returns its output.
func goCommand(dir string, env []string, args ...string) ([]byte, error) {
	var stderr strings.Builder
	cmd := exec.Command("go", args...) //nolint:noctx // the test's own deadline bounds it
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = append(cmd.Environ(), env...)
	if built.keep != nil { // a build that outlives the test must not create the directory again
		cmd.ExtraFiles = []*os.File{built.keep}
	}
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w\n%s", strings.Join(args, " "), err, &stderr)
	}
	return out, nil
}
