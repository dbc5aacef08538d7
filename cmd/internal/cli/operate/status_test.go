// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"strings"
	"testing"

	"margay.dev/wire/control"
)

func TestClusterWithOneFullDiskIsNotCalledFull(t *testing.T) {
	for want, disk := range map[string]control.StatusDisk{
		": full":                      {FreeBytes: 1 << 20, ReserveBytes: 8 << 20, Full: true},
		"; at least one disk is full": {FreeBytes: 60 << 30, ReserveBytes: 24 << 20, Full: true},
		"MiB":                         {FreeBytes: 60 << 30, ReserveBytes: 24 << 20},
	} {
		if got := diskText(disk); !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want it to end with %q", got, want)
		}
	}
}
