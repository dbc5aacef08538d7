// SPDX-License-Identifier: Apache-2.0

package process_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/cluster/process"
	"margay.dev/wire/await"
)

// A test process that times out, panics or has no TestMain never reaches the cleanup in Main.
func TestBuildIsAnnouncedAndRemovedAfterACrash(t *testing.T) {
	if os.Getenv("MARGAY_TEST_CRASH") != "" {
		if _, err := os.Stat(process.Binary(t)); err != nil {
			t.Fatal(err)
		}
		panic("the binary exists")
	}
	bin, temp := t.TempDir(), t.TempDir()
	const fakeGo = "#!/bin/sh\nif [ $1 = list ]; then echo '{}'; else echo > $GOBIN/margay; fi\n"
	if err := os.WriteFile(filepath.Join(bin, "go"), []byte(fakeGo), 0o700); err != nil {
		t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), self, "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "MARGAY_TEST_CRASH=1", "MARGAY_TEST_BINARY=", "TMPDIR="+temp, "PATH="+bin+":"+os.Getenv("PATH"))
	out, _ := cmd.CombinedOutput()
	if !strings.Contains(string(out), "the binary exists") || !strings.Contains(string(out), "building margay") {
		t.Errorf("the test printed:\n%s", out)
	}
	await.True(t, "the binary is removed", func() bool {
		left, _ := filepath.Glob(filepath.Join(temp, "margay-test-*"))
		return len(left) == 0
	})
}
