// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"path/filepath"
	"testing"

	"margay.dev/transfer/disk"
)

func TestStoredBackupsAreIntact(t *testing.T) {
	manifests, _ := filepath.Glob("../../cluster/testdata/releases/*/*/data/" + manifestName)
	if len(manifests) == 0 {
		t.Fatal("found no fixture")
	}
	for _, name := range manifests {
		b, err := Open(disk.OS(), filepath.Dir(name))
		if err == nil {
			err = b.Check(t.Context(), new(Progress))
		}
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
