// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/wire/await"
)

func TestSubAndBackupNameAMissingObject(t *testing.T) {
	t.Parallel() // it mostly waits
	h := newHome(t)
	h.serve()
	data := h.path(".local/share/margay")
	h.ok("stream", "create", "orders", "--tiered", "--segment-bytes", "4KiB", "--local-max-bytes", "4KiB")
	for range 5 {
		h.ok("pub", "orders", strings.Repeat("x", 3000))
	}
	await.True(t, "the first segment to leave the disk", func() bool {
		files, _ := filepath.Glob(filepath.Join(data, "shards", "*", "0", "*.seg"))
		return len(files) > 0 && strings.TrimLeft(filepath.Base(files[0]), "0") != ".seg"
	})
	stored, _ := filepath.Glob(filepath.Join(data, "tier", "*", "0", "0*"))
	first := stored[0]
	if err := os.Rename(first, h.path("aside")); err != nil {
		t.Fatal(err)
	}
	missing := filepath.Base(first) + " is missing from the store"

	sub := h.start("sub", "orders", "--from", "earliest", "-o", "raw")
	sub.await(sub.err, missing)
	if said := sub.err.String(); strings.Contains(said, "lost the broker") {
		t.Errorf("stderr = %q", said)
	}
	backup := h.start("backup", h.path("backup"), "--wait=1h")
	if code := backup.exit(patience); code != 4 || !strings.Contains(backup.err.String(), missing) {
		t.Errorf("exit %d, stderr = %q", code, backup.err)
	}

	if err := os.Rename(h.path("aside"), first); err != nil {
		t.Fatal(err)
	}
	sub.await(sub.out, "xxx")
}
