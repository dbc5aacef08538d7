// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/controlplane/postgrestest"
	"margay.dev/internal/ports"
)

// TestShopPassesASweep is run by `./task test-sweep`.
func TestShopPassesASweep(t *testing.T) {
	if os.Getenv("MARGAY_TEST_SWEEP") == "" {
		t.Skip("run ./task test-sweep")
	}
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see the binary
	database, bin := postgrestest.URL(t), t.TempDir()
	if output, err := exec.CommandContext(t.Context(), "go", "build", "-o", bin, "../...").CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, output)
	}
	shop, trial := filepath.Join(bin, "shop"), filepath.Join(bin, "trial")
	// The trials mostly wait, so each group of operations has its own sweep.
	for _, operations := range []string{"publish payments", "publish sales", "deliver,ack", "put"} {
		t.Run(operations, func(t *testing.T) {
			t.Parallel()
			listen, err := ports.Addresses(2)
			if err != nil {
				t.Fatal(err)
			}
			serve := func(address string) string { return shop + " -lock-ttl 2s -listen " + address + " serve" }
			cmd := exec.CommandContext(t.Context(), os.Getenv("MARGAY_TEST_BINARY"),
				"cluster", "sweep", "-o", "json", "--dir", t.TempDir(), "--minutes", "0", "--operations", operations,
				"--setup", shop+" setup && "+trial+" reset", "--check", trial+" check",
				"--app", serve(listen[0]), "--app", serve(listen[1]), "--", trial, "-shop", listen[0], "order")
			cmd.Env = append(os.Environ(), "DATABASE_URL="+postgrestest.Schema(t, database))
			cmd.Stderr = t.Output()
			output, _ := cmd.Output() // the report has the verdict
			var report struct{ Verdict string }
			if err := json.Unmarshal(output, &report); err != nil || report.Verdict != "passed" || !strings.Contains(string(output), "crash before") {
				t.Fatalf("want a sweep with crashes that passes: %v\n%s", err, output)
			}
		})
	}
}
