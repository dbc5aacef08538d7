// SPDX-License-Identifier: Apache-2.0

package main

import (
	"go/version"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

// Without a toolchain line, an older Go downloads the release of the go line, which lacks every security fix.
func TestWorkspaceNamesAPatchedToolchain(t *testing.T) {
	work, err := os.ReadFile("../../go.work")
	if err != nil {
		t.Fatal(err)
	}
	lines := regexp.MustCompile(`(?m)^go (\S+)\s+toolchain (\S+)$`).FindStringSubmatch(string(work))
	if lines == nil || version.Compare(lines[2], "go"+lines[1]) <= 0 {
		t.Errorf("go.work has %q, want a toolchain that is newer than its go line", lines)
	}
}

// The database has one invented report, about a package that only the module bench imports.
func TestVulnerabilitiesTaskScansEveryModule(t *testing.T) {
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see what the task reads
	const modified = `"modified":"2026-01-01T00:00:00Z"`
	database := filepath.Join(t.TempDir(), "db")
	err := os.CopyFS(database, fstest.MapFS{
		"index/db.json":      {Data: []byte(`{` + modified + `}`)},
		"index/modules.json": {Data: []byte(`[{"path":"gonum.org/v1/plot","vulns":[{"id":"GO-0000-0001",` + modified + `}]}]`)},
		"ID/GO-0000-0001.json": {Data: []byte(`{"id":"GO-0000-0001",` + modified + `,"details":"invented","database_specific":{},
			"affected":[{"package":{"name":"gonum.org/v1/plot","ecosystem":"Go"},"ranges":[{"type":"SEMVER","events":[{"introduced":"0"}]}],
			"ecosystem_specific":{"imports":[{"path":"gonum.org/v1/plot"}]}}]}`)},
	})
	if err != nil {
		t.Fatal(err)
	}
	task := exec.CommandContext(t.Context(), "../../task", "vulnerabilities", "--", "-db", "file://"+database, "-scan", "package")
	task.Env = append(os.Environ(), "GOWORK=") // the tests of tools run outside the workspace
	out, err := task.CombinedOutput()
	if err == nil || !strings.Contains(string(out), "GO-0000-0001") {
		t.Errorf("the task returned %v, want a failure with the report:\n%s", err, out)
	}
}
