// SPDX-License-Identifier: Apache-2.0

package process

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"go.uber.org/goleak"
)

// built caches the binary for all tests of this process. Test processes do not share it, so it
// always matches the sources under test.
var built struct {
	once sync.Once
	dir  string
	err  error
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

// Binary builds margay from the current workspace once and returns its path. The binary uses the
// race detector if the test does. MARGAY_TEST_BINARY names a binary to use instead, such as an
// earlier release.
func Binary(t testing.TB) string {
	t.Helper()
	if path := os.Getenv("MARGAY_TEST_BINARY"); path != "" {
		return path
	}
	built.once.Do(func() { built.dir, built.err = build() })
	if built.err != nil {
		t.Fatalf("build margay: %v", built.err)
	}
	return filepath.Join(built.dir, "margay")
}

// RaceDetector reports whether nodes run with the race detector, which inflates their memory use.
func RaceDetector() bool { return raceDetector }

func build() (string, error) {
	root, err := workspace()
	if err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp("", "margay-test-")
	if err != nil {
		return "", err
	}
	args := []string{"build", "-C", filepath.Join(root, "cmd"), "-trimpath", "-buildvcs=false", "-o", filepath.Join(dir, "margay")}
	if raceDetector {
		args = append(args, "-race")
	}
	cmd := exec.Command("go", append(args, "./margay")...) //nolint:noctx // the test's own deadline bounds it
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", errors.Join(fmt.Errorf("go build: %w\n%s", err, out), os.RemoveAll(dir))
	}
	return dir, nil
}

// workspace finds the repository that the test runs in.
func workspace() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.work")); err == nil {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", errors.New("the test does not run inside the workspace that holds cmd/margay")
		}
		dir = filepath.Dir(dir)
	}
}
