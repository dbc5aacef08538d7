// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"os"
	"os/exec"
	"path/filepath"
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

func runFranzGoETL(t *testing.T, test string) {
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
	cmd := exec.CommandContext(t.Context(), binary, "-test.run=^"+test+"$", "-test.v", "-test.timeout=10m")
	cmd.Env = append(os.Environ(), "KGO_SEEDS="+strings.Join(s.seeds, ","), "KGO_TEST_RECORDS=100000") // instead of 500,000
	out, err := cmd.CombinedOutput()
	for _, name := range []string{"range", "cooperative-sticky", "cooperative-sticky/static", "range/848", "sticky/848", "sticky/848/static"} {
		if err != nil || !strings.Contains(string(out), "--- PASS: "+test+"/"+name+" ") {
			t.Fatalf("%s: %v; the output ends with:\n%s", name, err, out[max(0, len(out)-16<<10):])
		}
	}
}
