// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"testing"

	"margay.dev/wire/control"
)

func TestBoundOfMaxFormatIsTheNewestVersion(t *testing.T) {
	newest := control.NewestFormat()
	for version, want := range map[control.Format]bool{newest: true, newest + 1: false} {
		_, err := Load(Input{Environ: env(fmt.Sprint("MARGAY_MAX_FORMAT=", version))})
		if accepted := err == nil; accepted != want {
			t.Errorf("max_format %d: got %v, and the newest version is %d", version, err, newest)
		}
	}
}
