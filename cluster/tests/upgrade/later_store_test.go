// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/cluster/process"
	"margay.dev/storage/tier"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// This file covers a store in which this tree has used format version 8.

// filesOf returns the contents of a store's files by name, except its claim.
func filesOf(t *testing.T, store string) map[string]string {
	t.Helper()
	files := map[string]string{}
	must(t, fs.WalkDir(os.DirFS(store), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && name != tier.OwnerName {
			files[name] = string(readFile(t, store, name))
		}
		return err
	}))
	return files
}

// The release would take an object with a skip for damaged, and offer to accept its loss.
func TestReleasedBinaryRefusesAStoreWithSkips(t *testing.T) {
	if needReleasedFormat(t, control.FormatStandby) >= control.FormatSkips {
		t.Skip("the release reads skips")
	}
	store, backup := t.TempDir(), t.TempDir()
	config := filepath.Join(t.TempDir(), "margay.yaml")
	must(t, os.WriteFile(config, []byte("tier:\n  url: file://"+store+"\n"), 0o600))
	withStore := []string{"--config", config}
	first := process.Start(t, process.Config{Args: withStore})
	fillTiered(t, site{context: first.Context()}, control.FormatTiering)
	first.Must(nil, "backup", backup)
	first.Stop()
	restored := process.New(t, process.Config{Args: withStore})
	first.Must(nil, "restore", backup, "--data", restored.Data(), "--skip-offsets", "1000", "--config", config, "--claim-store")
	restored.Start()
	await.True(t, "a description in format 2", func() bool {
		names, err := filepath.Glob(filepath.Join(store, "*", "shard-0.json"))
		must(t, err)
		return len(names) == 1 && strings.HasPrefix(string(readFile(t, names[0])), `{"format":2,`)
	})
	restored.Stop()

	before := filesOf(t, store)
	old := process.Start(t, process.Config{Binary: *released, Args: withStore})
	runSteps(t, *released, old, "margay", []step{{command: "tier claim --force"}})
	for _, command := range []string{"tier list", "tier recover --all --accept-loss"} {
		refusal := step{command: command, code: 4}.run(t, *released, old.ContextFile(), "")
		if !strings.Contains(refusal, "a later release has written it") {
			t.Errorf("margay %s does not blame a later release: %s", command, refusal)
		}
	}
	runSteps(t, *released, old, "margay", []step{{command: "stream info " + tieredStream, code: 5}})
	old.Stop()
	if !maps.Equal(filesOf(t, store), before) {
		t.Error("the release has changed the store")
	}
}
