// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"margay.dev/cluster/process"
)

// maxFormatRemedy is the advice that the refusal of a low max_format must have.
const maxFormatRemedy = "remove the setting"

// exitRefused is the exit code of a refusal.
const exitRefused = 4

// filesOf returns the checksums of a directory's files by their paths. It is empty if there is no directory.
func filesOf(t *testing.T, dir string) map[string]string {
	t.Helper()
	sums := map[string]string{}
	if _, err := os.Stat(dir); err != nil {
		return sums
	}
	must(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && entry.Name() != "LOCK" {
			sums[path] = fmt.Sprintf("%x", sha256.Sum256(readFile(t, path)))
		}
		return err
	}))
	return sums
}

// wantUnchanged reports each entry that differs.
func wantUnchanged(t *testing.T, before, after map[string]string) {
	t.Helper()
	both := maps.Clone(before)
	maps.Copy(both, after)
	for _, name := range slices.Sorted(maps.Keys(both)) {
		if before[name] != after[name] {
			t.Errorf("the refused process has changed %s from %q to %q", name, before[name], after[name])
		}
	}
}

// A max_format that remains from an earlier release stops the node, which then changes nothing.
func TestReleasedBinaryKeepsANodeWithALowerMaxFormat(t *testing.T) {
	needReleased(t)
	held := []string{"--max-format", "6"}
	old := process.Start(t, process.Config{Binary: *released})
	runSteps(t, *released, old, "margay", writeSteps)
	old.Kill()
	files := filesOf(t, old.Data())
	p := process.New(t, process.Config{Data: old.Data(), Args: held})
	p.Spawn()
	select {
	case <-p.Ready():
		t.Fatal("the node has started")
	case <-p.Exited():
	}
	if exit := p.Wait(); exit.Code != exitRefused || !strings.Contains(exit.Stderr, maxFormatRemedy) {
		t.Errorf("%v, want the exit code %d and the remedy", exit, exitRefused)
	}
	wantUnchanged(t, files, filesOf(t, old.Data()))
	old.Start()
	runSteps(t, *released, old, "margay", readSteps)
}
