// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"margay.dev/examples/internal/exampletest"
)

// The client module cannot start a node, so its examples end in "Prints:", which go test ignores.
// This test changes that to "Output:" and runs each example against a new node.
func TestClientExamples(t *testing.T) {
	for _, file := range []string{"client/example_test.go", "client/admin/example_test.go"} {
		_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see files outside the module
		source, err := os.ReadFile(filepath.Join("../..", file))
		if err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		copied, binary := filepath.Join(dir, "example_test.go"), filepath.Join(dir, "examples")
		if err := os.WriteFile(copied, bytes.ReplaceAll(source, []byte("// Prints:"), []byte("// Output:")), 0o600); err != nil {
			t.Fatal(err)
		}
		build := exec.CommandContext(t.Context(), "go", "test", "-c", "-trimpath", "-vet=off", "-o", binary, copied)
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("build %s: %v\n%s", file, err, out)
		}
		list, err := exec.CommandContext(t.Context(), binary, "-test.list=.").Output()
		names := bytes.Fields(list)
		if err != nil || len(names) != bytes.Count(source, []byte("\nfunc Example")) {
			t.Fatalf("%s: only %s have an Output comment (%v)", file, names, err)
		}
		for _, name := range names {
			t.Run(string(name), func(t *testing.T) {
				exampletest.RunStream(t, "orders", 4, func(ctx context.Context, l *log.Logger) error {
					out, err := exec.CommandContext(ctx, binary, fmt.Sprintf("-test.run=^%s$", name)).CombinedOutput()
					l.Printf("%s", out)
					return err
				})
			})
		}
	}
}
