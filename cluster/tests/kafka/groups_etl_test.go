// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
)

// franz-go's own test passes records through a chain of three groups whose members come and go, and
// requires that each arrives once. It covers both group protocols.
func TestFranzGoGroupETL(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes a minute")
	}
	t.Parallel()
	runFranzGoETL(t, "TestGroupETL")
}

// The same chain in transactions, of which some are aborted.
func TestFranzGoTransactionalETL(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes a minute")
	}
	t.Parallel()
	runFranzGoETL(t, "TestTxnEtl")
}

// franz-go's own tests of share groups: a chain of two groups whose members accept, release, reject and
// leave, a consumer that closes, and the requests about offsets.
func TestFranzGoShareGroups(t *testing.T) {
	if testing.Short() {
		t.Skip("it builds franz-go's tests")
	}
	t.Parallel()
	tests := []string{"TestShareGroupETL", "TestShareGroupAckOnClose", "TestShareGroupOffsetsAdmin"}
	runFranzGo(t, strings.Join(tests, "|"), 10_000, tests)
}

func runFranzGoETL(t *testing.T, test string) {
	t.Helper()
	var cases []string
	for _, name := range []string{"range", "cooperative-sticky", "cooperative-sticky/static", "range/848", "sticky/848", "sticky/848/static"} {
		cases = append(cases, test+"/"+name)
	}
	runFranzGo(t, test, 100_000, cases)
}

// runFranzGo runs the tests that match a pattern against three brokers, with fewer records than their 500,000.
// Each of the named ones must pass, and not be skipped.
func runFranzGo(t *testing.T, pattern string, records int, names []string) {
	t.Helper()
	if process.RaceDetector() {
		t.Skip("under the race detector, this load outlasts the timeouts of franz-go's test")
	}
	binary := filepath.Join(t.TempDir(), "kgo.test")
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see what the go command reads
	if out, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-ldflags=-w", "-o", binary, "github.com/twmb/franz-go/pkg/kgo").CombinedOutput(); err != nil {
		t.Fatalf("build franz-go's tests: %v\n%s", err, out)
	}
	s, _ := startGroupCluster(t, local.Embedded)
	cmd := exec.CommandContext(t.Context(), binary, "-test.run=^("+pattern+")$", "-test.v", "-test.timeout=10m")
	cmd.Env = append(os.Environ(), "KGO_SEEDS="+strings.Join(s.seeds, ","), "KGO_TEST_RECORDS="+strconv.Itoa(records))
	out, err := cmd.CombinedOutput()
	for _, name := range names {
		if err != nil || !strings.Contains(string(out), "--- PASS: "+name+" ") {
			t.Fatalf("%s: %v; the output ends with:\n%s", name, err, out[max(0, len(out)-16<<10):])
		}
	}
}
