// SPDX-License-Identifier: Apache-2.0

// Package operator runs margay commands against a test's node or cluster, as its operator would.
package operator

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/session/sessiontest"
)

// Run runs a command over the test's transport, and returns its standard output and error. It fails
// the test unless the exit code is want.
func Run(t testing.TB, cc control.Context, want int, args ...string) string {
	t.Helper()
	if seed := cc.Addresses[0]; !strings.Contains(seed, "://") {
		cc.Addresses = []string{sessiontest.URL(seed)}
	}
	file, binary := filepath.Join(t.TempDir(), "context.yaml"), process.Binary(t)
	if err := control.SaveContext(file, &cc); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(await.Within(t), binary, args...)
	cmd.Env = []string{"MARGAY_CONTEXT=" + file, "MARGAY_TIMEOUT=30s", "GORACE=atexit_sleep_ms=0"}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != want {
		t.Fatalf("margay %q: %v, want exit code %d\n%s", args, err, want, out)
	}
	return string(out)
}

// Restore wipes the named brokers and control planes, and restores their data from a backup. They
// stay down.
func Restore(t testing.TB, c *cluster.Cluster, backup string, names []string, flags ...string) {
	t.Helper()
	c.Wipe(names...)
	common := []string{"restore", backup, "--certs", c.Certs(), "--brokers", strings.Join(c.Brokers(), ",")}
	for _, name := range names {
		own := []string{"--catalog", "--data", c.Process(name).Data}
		switch {
		case slices.Contains(c.Brokers(), name):
			own[0] = "--name=" + name
		case c.Postgres() != nil:
			own = []string{"--catalog", "--postgres", c.Postgres().URL()}
			Run(t, c.Context(), 4, slices.Concat(common, own)...) // it has a catalog
			c.Wipe("postgres")
			c.Start("postgres")
		}
		Run(t, c.Context(), 0, slices.Concat(common, own, flags)...)
	}
}
