// SPDX-License-Identifier: Apache-2.0

package contexts

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// os.UserConfigDir disagrees with the command line in both cases on macOS, and in the second on Linux.
func TestLoadFindsTheCommandLinesContexts(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	saved := &control.Context{Addresses: []string{"127.0.0.1:1"}}
	if err := control.SaveContext(filepath.Join(home, ".config/margay/contexts/local.yaml"), saved); err != nil {
		t.Fatal(err)
	}
	for _, xdg := range []string{"", "relative"} {
		t.Setenv("XDG_CONFIG_HOME", xdg)
		if _, err := Load("local"); err != nil {
			t.Errorf("XDG_CONFIG_HOME=%q: %v", xdg, err)
		}
	}
}

func TestDefaultFollowsTheCommandLine(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("XDG_CONFIG_HOME", "")
	for _, variable := range []string{"", "named", "~/file.yaml"} {
		t.Setenv("MARGAY_CONTEXT", variable)
		if _, err := Default(); !errors.Is(err, code.NotFound) {
			t.Errorf("MARGAY_CONTEXT=%q without contexts: %v", variable, err)
		}
	}
	save := func(dir, name string) error {
		return control.SaveContext(filepath.Join(home, dir, name+".yaml"), &control.Context{Addresses: []string{name}})
	}
	err := errors.Join(save(".config/margay/contexts", "used"), save(".config/margay/contexts", "named"), save("", "file"),
		os.WriteFile(filepath.Join(home, ".config/margay/current"), []byte("used\n"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	for variable, want := range map[string]string{"": "used", "named": "named", "~/file.yaml": "file", home + "/file.yaml": "file"} {
		t.Setenv("MARGAY_CONTEXT", variable)
		if k, err := Default(); err != nil || k.Addresses[0] != want {
			t.Errorf("MARGAY_CONTEXT=%q: %v, %v", variable, k, err)
		}
	}
}
