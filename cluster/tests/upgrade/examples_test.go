// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The release's examples stand for the Go programs that follow its guides. All must compile against this tree, and
// those of the guides must pass their own tests.
func TestReleasedExamplesWorkWithThisTree(t *testing.T) {
	needReleased(t)
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see files outside the module
	root, err := filepath.Abs("../../..")
	must(t, err)
	// The workspace is this tree's, except for the examples and the pages that their tests read.
	workspace := t.TempDir()
	entries, err := os.ReadDir(root)
	must(t, err)
	for _, entry := range entries {
		switch name := entry.Name(); {
		case name == "examples":
			copyDir(t, filepath.Join(workspace, name), filepath.Join(*releasedSource, name))
		case name == "docs", name == "README.md":
			must(t, os.Symlink(filepath.Join(*releasedSource, name), filepath.Join(workspace, name)))
		case strings.HasPrefix(name, "go.work"): // Go may write to these
			must(t, os.WriteFile(filepath.Join(workspace, name), readFile(t, root, name), 0o600))
		default:
			must(t, os.Symlink(filepath.Join(root, name), filepath.Join(workspace, name)))
		}
	}
	runIn(t, workspace, "go", "list", "-export", "-test", "./examples/...")
	runIn(t, workspace, "go", "test", "-short", "-vet=off", "./examples/guide")
}
