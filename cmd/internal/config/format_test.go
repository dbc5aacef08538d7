// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"margay.dev/wire/control"
)

func TestEveryFormatVersionCanBeHeldAndIsInTheGuide(t *testing.T) {
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see files outside the module
	guide, err := os.ReadFile("../../../docs/guide/upgrade.md")
	if err != nil {
		t.Fatal(err)
	}
	for version := control.FormatBase; version <= control.NewestFormat()+1; version++ {
		exists := version <= control.NewestFormat()
		_, err := Load(Input{Environ: env(fmt.Sprint("MARGAY_MAX_FORMAT=", version))})
		if accepted := err == nil; accepted != exists {
			t.Errorf("max_format %d: got %v, and the newest version is %d", version, err, control.NewestFormat())
		}
		if listed := strings.Contains(string(guide), fmt.Sprintf("\n| %d | ", version)); listed != exists {
			t.Errorf("version %d is in the guide's table: %v, want %v", version, listed, exists)
		}
	}
}
