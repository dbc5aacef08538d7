// SPDX-License-Identifier: Apache-2.0

// Package bytesize formats sizes for a person to read.
package bytesize

import "fmt"

// Round formats a size in the largest binary unit that it reaches, with one decimal: "46.7 MiB".
func Round(n int64) string {
	for i, suffix := range []string{"PiB", "TiB", "GiB", "MiB", "KiB"} {
		if unit := int64(1) << (50 - 10*i); n >= unit {
			return fmt.Sprintf("%.1f %s", float64(n)/float64(unit), suffix)
		}
	}
	return fmt.Sprintf("%d B", n)
}
