// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"strings"
	"testing"

	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/process"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestNodeRefusesALowerMaxFormat(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{Args: []string{"--max-format", "9"}})
	p.Must(nil, "stream", "create", "orders")
	p.Stop()
	heldAt := func(limit string) *process.Process {
		return process.New(t, process.Config{Data: p.Data(), Args: []string{"--max-format", limit}})
	}
	wantRefusal(t, heldAt("8"), "max_format", "9")

	free := process.Start(t, process.Config{Data: p.Data()})
	if status := free.Must(nil, "status", "--output", "text"); !strings.Contains(status, "version 9 of 10") || !strings.Contains(status, "format raise 10") {
		t.Errorf("the status does not offer the rise:\n%s", status)
	}
	free.Must(nil, "format", "raise", "10", "--yes")
	free.Stop()
	wantRefusal(t, heldAt("9"), "max_format", "10")
}

func TestFormatVersionCannotBeChanged(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{})
	expect := func(exit int, command, text string) {
		t.Helper()
		if out := operator.Run(t, p.Context(), exit, strings.Fields(command)...); !strings.Contains(out, text) {
			t.Errorf("margay %s: want %q, got:\n%s", command, text, out)
		}
	}
	expect(2, "format raise seven --yes", "not a format version")
	expect(4, "format raise 99 --yes", "supports")
	expect(0, "format raise 7 --yes --output text", "the format version is 10")
	expect(0, "format raise 9 --yes --output text", "the format version is 10")
	// Scripts take the equality of the first two for the end of an upgrade.
	expect(0, "status --output json", `"version":10,"newest":10,"supported":10`)

	user := p.Context()
	user.APIKey = strings.TrimSpace(p.Must(nil, "key", "create", "user", "--grant", "manage:default/*", "--output", "raw"))
	api, err := control.NewClient(user.Client())
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	if _, err := api.RaiseFormat(within(t), control.NewestFormat()); !errors.Is(err, code.PermissionDenied) {
		t.Errorf("a key that is not an operator's got %v", err)
	}
}
