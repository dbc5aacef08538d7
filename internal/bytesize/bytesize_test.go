// SPDX-License-Identifier: Apache-2.0

package bytesize

import "testing"

func TestRoundHasOneDecimalFromOneKiB(t *testing.T) {
	for n, want := range map[int64]string{
		0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 49_000_000: "46.7 MiB", 3 << 39: "1.5 TiB", 1 << 60: "1024.0 PiB",
	} {
		if got := Round(n); got != want {
			t.Errorf("Round(%d) is %q, want %q", n, got, want)
		}
	}
}
