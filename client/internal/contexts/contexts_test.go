// SPDX-License-Identifier: Apache-2.0

package contexts

import (
	"path/filepath"
	"testing"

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
