// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"strings"
	"testing"

	"margay.dev/wire/control"
)

func TestStoredNamesAreValidAndDistinct(t *testing.T) {
	long := strings.Repeat("x", 248)
	seen := map[string]bool{}
	for _, name := range []string{"orders", "Orders", "ORDERS", "_schemas", "schemas", "__", "...", long + "a", long + "b"} {
		stored := StoredName(name)
		if !control.ValidName(stored) || seen[stored] {
			t.Errorf("%q is stored as %q", name, stored)
		}
		seen[stored] = true
	}
	if got := StoredName("_schemas"); got != "schemas-d5c7fd93058838ea" { // existing topics depend on it
		t.Errorf("got %q", got)
	}
}
