// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/process"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// expectDirFormat checks the number by which every release decides whether it may open a data directory.
func expectDirFormat(t *testing.T, dir string, want control.Format) {
	t.Helper()
	var identity struct {
		Format control.Format `json:"format_version"`
	}
	b, err := os.ReadFile(filepath.Join(dir, "identity.json"))
	if err == nil {
		err = json.Unmarshal(b, &identity)
	}
	if err != nil || identity.Format != want {
		t.Errorf("%s has format version %d (%v), want %d", dir, identity.Format, err, want)
	}
}

func expectBackupHeader(t *testing.T, dir, want string) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, "MANIFEST"))
	if err != nil || !strings.HasPrefix(string(b), want) {
		t.Errorf("the manifest begins with %.20q (%v), want %q", b, err, want)
	}
}

func TestSingleNodeHoldsItsFormatBackUntilTheSettingIsRemoved(t *testing.T) {
	t.Parallel()
	ok := succeeds(t)
	hold := process.Config{Args: []string{"--max-format", "3"}}
	held := process.Start(t, hold)
	operator.Run(t, held.Context(), 0, "cache", "create", "k")
	ok(held.Connect().Cache("k").Put(within(t), "key", []byte("x")))
	status := operator.Run(t, held.Context(), 0, "status", "--output", "text")
	if !strings.Contains(status, "version 3 of 9") || !strings.Contains(status, "has max_format set to 3") {
		t.Errorf("the status does not show the hold:\n%s", status)
	}
	before, after := filepath.Join(t.TempDir(), "before"), filepath.Join(t.TempDir(), "after")
	operator.Run(t, held.Context(), 0, "backup", before)
	expectBackupHeader(t, before, "margay-backup 1 ")
	held.Kill()
	expectDirFormat(t, held.Data(), control.FormatTransactions)

	free := process.Start(t, process.Config{Data: held.Data()})
	ok(free.Connect().Cache("k").Get(within(t), "key"))
	operator.Run(t, free.Context(), 0, "backup", after)
	expectBackupHeader(t, after, "margay-backup 3 ")
	free.Kill()
	expectDirFormat(t, held.Data(), control.FormatAutomatic)

	hold.Data = held.Data()
	wantRefusal(t, process.New(t, hold), "format version 6", "max_format")

	for backup, want := range map[string]control.Format{before: control.FormatTransactions, after: control.FormatAutomatic} {
		dir := filepath.Join(t.TempDir(), "data")
		operator.Run(t, free.Context(), 0, "restore", backup, "--data", dir)
		expectDirFormat(t, dir, want)
	}
}

func TestSingleNodeRisesAbove6OnlyByCommand(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{Args: []string{"--max-format", "6"}})
	expect := func(exit int, command, text string) {
		t.Helper()
		if out := operator.Run(t, p.Context(), exit, strings.Fields(command+" --output text")...); !strings.Contains(out, text) {
			t.Errorf("margay %s: want %q, got:\n%s", command, text, out)
		}
	}
	expect(4, "format raise 7 --yes", "max_format set to 6")
	p.Stop()

	p = process.Start(t, process.Config{Data: p.Data()})
	expect(0, "stream create events --tiered", "events")
	expect(2, "format raise 7", "--yes")
	expect(2, "format raise seven --yes", "not a format version")
	expect(4, "format raise 99 --yes", "supports 1 to 9")
	expect(4, "format raise 5 --yes", "cannot be lowered")
	user := p.Context()
	user.APIKey = strings.TrimSpace(p.Must(nil, "key", "create", "user", "--grant", "manage:default/*", "--output", "raw"))
	api, err := control.NewClient(user.Client())
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	if _, err := api.RaiseFormat(within(t), control.FormatAwaitOpen); !errors.Is(err, code.PermissionDenied) {
		t.Errorf("a key that is not an operator's got %v", err)
	}
	expect(0, "status", "version 6; nothing has needed 9")
	// Scripts take the equality of the first two for the end of an upgrade.
	if out := p.Must(nil, "status", "--output", "json"); !strings.Contains(out, `"version":6,"newest":6,"supported":9`) {
		t.Errorf("the status is %s", out)
	}
	expectDirFormat(t, p.Data(), control.FormatTiering)

	expect(0, "format raise 7 --yes", "the format version is 7")
	expect(0, "format raise 7 --yes", "the format version is 7")
	expect(0, "event list", "is closed: `margay format raise` needs it")
	backup, restored := t.TempDir(), filepath.Join(t.TempDir(), "data")
	operator.Run(t, p.Context(), 0, "backup", backup)
	operator.Run(t, p.Context(), 0, "restore", backup, "--data", restored)
	expectDirFormat(t, restored, control.FormatAwaitOpen)
	if log := p.Stop().Stderr; strings.Count(log, "the way back") != 1 {
		t.Errorf("want one line about the way back:\n%s", log)
	}
	expectDirFormat(t, p.Data(), control.FormatAwaitOpen)
}

// Releases before 0.8 cannot serve a restored cluster, whichever release took the backup. Its
// directories must therefore make them refuse to start.
func TestRestoredBrokerRefusesReleasesThatCannotServeIt(t *testing.T) {
	t.Parallel()
	backup, err := filepath.Abs("../../testdata/releases/c1645427/backup/data")
	if err != nil {
		t.Fatal(err)
	}
	c := cluster.Start(t, cluster.Config{})
	c.Kill(c.Brokers()...)
	operator.Restore(t, c, backup, []string{"b1"})
	expectDirFormat(t, c.Process("b1").Data, control.FormatTransactions)
}
