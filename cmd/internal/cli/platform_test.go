// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"strings"
	"testing"
)

func TestClientPlatformsRefuseServerCommands(t *testing.T) {
	root := newRoot()
	refused := map[string]bool{"margay cluster up": true, "margay pub": false, "margay log dump": false}
	for _, path := range serverCommands {
		refused[path] = true
	}
	for path, want := range refused {
		cmd, _, err := root.Find(strings.Fields(path)[1:])
		if err != nil || cmd.CommandPath() != path {
			t.Fatalf("there is no command %q: %v", path, err)
		}
		for system, bits := range map[string]int{"windows": 64, "linux": 32} {
			if err := checkPlatform(cmd, system, bits); (err != nil) != want {
				t.Errorf("%s on %d-bit %s: error = %v", path, bits, system, err)
			}
		}
		if err := checkPlatform(cmd, "darwin", 64); err != nil {
			t.Error(err)
		}
	}
}
