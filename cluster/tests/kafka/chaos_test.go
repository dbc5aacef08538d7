// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"margay.dev/cluster/process"
)

var (
	chaosMinutes = flag.Float64("chaos-minutes", 1, "length of TestKafkaApplicationUnderChaos")
	chaosSeed    = flag.Uint64("chaos-seed", 1, "seed of TestKafkaApplicationUnderChaos")
)

// applicationArgument makes the test binary run chaosApplication.
const applicationArgument = "chaos-application"

func TestKafkaApplicationUnderChaos(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a minute")
	}
	self, err := os.Executable()
	must(t, err)
	out, err := exec.CommandContext(t.Context(), process.Binary(t), "cluster", "chaos", "--kafka-dev", "--store", "embedded",
		"--minutes", fmt.Sprint(*chaosMinutes), "--seed", fmt.Sprint(*chaosSeed), "--report", filepath.Join(t.TempDir(), "report.html"),
		"--", self, applicationArgument).CombinedOutput()
	t.Logf("%s", out)
	must(t, err)
}
